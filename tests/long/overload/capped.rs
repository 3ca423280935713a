//! Runs the program under test in containers with a memory limit. They have an empty image, and use
//! this machine's libraries and network.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use harness::cluster::Builder;
use harness::{commands, compose, place, wait};

/// The image and its containers. Dropping this removes them.
pub(super) struct Containers {
    image: String,
    memory_mib: usize,
}

impl Containers {
    pub(super) fn new(memory_mib: usize) -> Result<Self> {
        ensure!(compose::is_there(), "no container engine responds");
        let (image, scratch) =
            (format!("starling-capped-{}", std::process::id()), place::scratch("image")?);
        let archive = scratch.path().join("empty.tar");
        std::fs::write(&archive, [0; 1024])?;
        docker(&["import", &archive.to_string_lossy(), &image])?;
        Ok(Self { image, memory_mib })
    }

    /// Makes each node of `builder` a container that sizes its store for its memory.
    pub(super) fn run(&self, builder: Builder) -> Result<Builder> {
        let (Self { image, memory_mib }, binary) = (self, place::binary()?);
        let (user, scratch) = (rustix::process::getuid().as_raw(), place::scratch("mount")?);
        let options = format!(
            "docker run --rm --network=host --user={user} --label={image} --memory={memory_mib}m \
             --memory-swap={memory_mib}m"
        );
        let mut words: Vec<_> = options.split(' ').map(str::to_owned).collect();
        let shared = ["/lib", "/lib64", "/usr"].map(Path::new).into_iter().chain([&*binary]);
        let mount = |path: &Path, mode| format!("--volume={0}:{0}:{mode}", path.display());
        words.extend(shared.filter(|path| path.exists()).map(|path| mount(path, "ro")));
        words.extend(scratch.path().parent().map(|path| mount(path, "rw")));
        words.push(image.clone());
        let builder = builder.under(&words.iter().map(String::as_str).collect::<Vec<_>>());
        Ok(builder.set("store.cache_bytes=auto").set("store.memtable_bytes=auto"))
    }

    fn remove(&self) -> Result<()> {
        let ids = docker(&["ps", "--all", "--quiet", &format!("--filter=label={}", self.image)])?;
        ids.lines().try_for_each(|id| docker(&["rm", "--force", id]).map(drop))?;
        docker(&["rmi", &self.image]).map(drop)
    }
}

impl Drop for Containers {
    fn drop(&mut self) {
        if let Err(error) = self.remove() {
            eprintln!("containers of {} may remain: {error}", self.image);
        }
    }
}

fn docker(words: &[&str]) -> Result<String> {
    wait::output(Command::new("docker").args(words), commands::LIMIT)
}
