//! Runs `docs/how-to/time-series.md`, and checks its output and the rows that it leaves.

use anyhow::{Result, bail};
use harness::Cluster;
use harness::manual::examples;
use harness::python::Python;

use super::project::{Project, lines, shown};

const PAGE: &str = "docs/how-to/time-series.md";

/// The Python blocks share their variables, so one program runs them and the scripts between them.
const PRELUDE: &str = "\
import subprocess
def run_script(name):
    subprocess.run(['starling', 'shell', '127.0.0.1', '-f', name], check=True)
";

/// Sends a reading again, adds a late one, and repeats the rollup.
const LATE: &str = "\
readings.put_many([reading('north', start, 10.0)])
readings.put_many([reading('north', start + timedelta(seconds=5), -3.0)])
roll_up('north', start.date())
";

#[test]
fn the_time_series_in_python_has_the_values_that_the_page_shows() -> Result<()> {
    let python = Python::with_starling()?;
    let cluster = Cluster::builder("examples-time-series").start()?;
    let project = Project::new(&python, cluster.addresses()[0])?;
    let mut program = vec![PRELUDE.to_owned()];
    for example in examples::of_page(PAGE)? {
        match example.language.as_str() {
            "python" => program.push(example.text),
            "sql" => {
                let name = format!("line_{}.cql", example.line);
                project.write(&name, &example.text)?;
                program.push(format!("run_script('{name}')\n"));
            }
            language => bail!("this test cannot run {language}"),
        }
    }
    program.push(LATE.to_owned());
    project.write("page.py", &program.concat())?;
    assert_eq!(lines(&project.run("env TZ=Asia/Tokyo python -u page.py")?), shown(PAGE)?);

    let mut client = cluster.nodes()[0].client()?;
    let hours = "SELECT samples, CAST(round(low * 100) AS int), CAST(round(high * 100) AS int), \
                 CAST(round(total * 10) AS int), ttl(total) \
                 FROM farm.hourly WHERE device = 'north'";
    // Reading n has 10 + n / 100 degrees, and each hour has 360 of them.
    let expected = ["361 | -300 | 1359 | 42432 | null", "360 | 1360 | 1719 | 55422 | null"];
    assert_eq!(client.rows(hours)?.shown()?, expected);

    let copied = "SELECT samples FROM farm.hourly WHERE device IN ('shed', 'south')";
    assert_eq!(client.rows(copied)?.sorted()?, ["2", "360", "360"]);

    let lifetimes = client.rows("SELECT ttl(degrees) FROM farm.readings")?.shown()?;
    assert_eq!(lifetimes.len(), 2 * 720 + 2 + 1, "two devices, the batch, and the late reading");
    for seconds in lifetimes {
        let days = seconds.parse::<u32>()?.div_ceil(86_400);
        assert_eq!(days, 30);
    }
    cluster.finish()
}
