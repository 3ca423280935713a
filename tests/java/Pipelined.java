import com.datastax.oss.driver.api.core.CqlSession;
import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicReference;

/**
 * Executes the lines of a file with the driver's defaults, without waiting for responses.
 *
 * <p>usage: Pipelined.java NODE FILE
 */
public class Pipelined {
    private static final int IN_FLIGHT = 100;

    public static void main(String[] arguments) throws Throwable {
        var node = new InetSocketAddress(arguments[0], 9042);
        var builder = CqlSession.builder().addContactPoint(node).withLocalDatacenter("datacenter1");
        try (var session = builder.build()) {
            var free = new Semaphore(IN_FLIGHT);
            var failure = new AtomicReference<Throwable>();
            for (String line : Files.readAllLines(Path.of(arguments[1]))) {
                free.acquire();
                session.executeAsync(line).whenComplete((result, error) -> {
                    failure.compareAndSet(null, error);
                    free.release();
                });
            }
            free.acquire(IN_FLIGHT);
            if (failure.get() != null) {
                throw failure.get();
            }
        }
    }
}
