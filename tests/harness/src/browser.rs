//! Headless Chromium, controlled through the Chrome `DevTools` Protocol.
//!
//! With `--remote-debugging-pipe`, Chromium reads NUL-terminated JSON messages from descriptor 3
//! and writes them to descriptor 4.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::IpAddr;
use std::process::{ChildStdin, ChildStdout, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use crate::{Process, wait};

/// Timeout for a page to show the expected text.
const LIMIT: Duration = Duration::from_mins(1);

/// One page in a dedicated browser process.
#[derive(Debug)]
pub struct Browser {
    _process: Process,
    to: ChildStdin,
    from: BufReader<ChildStdout>,
    session: Value,
    last: u64,
    /// The page's network, console and exception events.
    events: Vec<Value>,
}

impl Browser {
    /// Opens a page on a screen of this size.
    pub fn open(url: &str, width: u32, height: u32) -> Result<Self> {
        Self::start(url, width, height, &[])
    }

    /// Opens a page with every host name resolving to `address`.
    pub fn open_rebound(url: &str, address: IpAddr) -> Result<Self> {
        Self::start(url, 1200, 900, &[&format!("--host-resolver-rules=MAP * {address}")])
    }

    fn start(url: &str, width: u32, height: u32, flags: &[&str]) -> Result<Self> {
        let run = "exec chromium --headless=new --no-sandbox --disable-gpu --disable-dev-shm-usage \
                   --remote-debugging-pipe \"$@\" about:blank 3<&0 4>&1 </dev/null >/dev/null 2>&1";
        let mut process = Command::new("sh")
            .args(["-c", run, "chromium"])
            .args(flags)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let to = process.stdin.take().context("no pipe to the browser")?;
        let from = BufReader::new(process.stdout.take().context("no pipe from the browser")?);
        let (session, events) = (Value::Null, Vec::new());
        let mut browser = Self { _process: Process(process), to, from, session, last: 0, events };
        let target = browser.call("Target.createTarget", &json!({ "url": "about:blank" }))?;
        let attach = json!({ "targetId": target["targetId"], "flatten": true });
        browser.session = browser.call("Target.attachToTarget", &attach)?["sessionId"].take();
        browser.resize(width, height)?;
        for domain in ["Network.enable", "Runtime.enable", "Log.enable", "Page.enable"] {
            browser.call(domain, &json!({}))?;
        }
        browser.go_to(url)?;
        Ok(browser)
    }

    /// Changes the size of the screen. A narrow screen is that of a phone.
    pub fn resize(&mut self, width: u32, height: u32) -> Result<()> {
        let screen = json!({
            "width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600
        });
        self.call("Emulation.setDeviceMetricsOverride", &screen).map(drop)
    }

    /// Opens another page in the same tab.
    pub fn go_to(&mut self, url: &str) -> Result<()> {
        self.call("Page.navigate", &json!({ "url": url })).map(drop)
    }

    /// Evaluates a JavaScript expression in the page.
    pub fn value(&mut self, expression: &str) -> Result<Value> {
        let asked = json!({
            "expression": expression, "awaitPromise": true, "returnByValue": true
        });
        let mut answer = self.call("Runtime.evaluate", &asked)?;
        ensure!(answer.get("exceptionDetails").is_none(), "{expression}: {answer}");
        Ok(answer["result"]["value"].take())
    }

    /// Waits until the page shows a text.
    pub fn wait_for(&mut self, text: &str) -> Result<()> {
        wait::until(&format!("the page to show {text:?}"), LIMIT, || {
            let shown = self.value("document.body ? document.body.innerText : ''")?;
            Ok(shown.as_str().is_some_and(|shown| shown.contains(text)).then_some(()))
        })
    }

    /// Returns every URL that the page has requested.
    pub fn requests(&self) -> Vec<&str> {
        let sent = self.events.iter().filter(|it| it["method"] == "Network.requestWillBeSent");
        sent.filter_map(|event| event["params"]["request"]["url"].as_str()).collect()
    }

    /// Returns the page's script errors and content security policy violations.
    pub fn complaints(&self) -> Vec<String> {
        let bad = self.events.iter().filter(|event| {
            event["method"] == "Runtime.exceptionThrown"
                || (event["method"] == "Log.entryAdded"
                    && event["params"]["entry"]["source"] != "network")
        });
        bad.map(ToString::to_string).collect()
    }

    fn call(&mut self, method: &str, params: &Value) -> Result<Value> {
        self.last += 1;
        let mut message = json!({ "id": self.last, "method": method, "params": params });
        if !self.session.is_null() {
            message["sessionId"] = self.session.clone();
        }
        let mut bytes = serde_json::to_vec(&message)?;
        bytes.push(0);
        self.to.write_all(&bytes)?;
        loop {
            let mut answer = Vec::new();
            self.from.read_until(0, &mut answer)?;
            ensure!(answer.pop() == Some(0), "the browser has exited");
            let mut answer: Value = serde_json::from_slice(&answer)?;
            if answer["id"] == self.last {
                ensure!(answer.get("error").is_none(), "{method}: {answer}");
                return Ok(answer["result"].take());
            }
            self.events.push(answer);
        }
    }
}
