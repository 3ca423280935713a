//! The dates of a certificate, and the warning about them.

use std::path::Path;
use std::time::Duration;

use rustls::pki_types::CertificateDer;

use crate::files::certificates;

const DAY: Duration = Duration::from_hours(24);

/// How long before its expiry a certificate is reported. ACME clients renew 30 days before it.
const WARN_BEFORE: Duration = Duration::from_hours(28 * 24);

/// When a certificate is valid. All times are measured from the Unix epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validity {
    /// Its first moment.
    pub from: Duration,
    /// Its last moment.
    pub until: Duration,
}

impl Validity {
    /// Returns when all of the certificates are valid, or `None` if no date can be read.
    pub fn of_all(certificates: &[CertificateDer<'_>]) -> Option<Self> {
        let each = certificates.iter().filter_map(|it| Self::of(it));
        each.reduce(|a, b| Self { from: a.from.max(b.from), until: a.until.min(b.until) })
    }

    /// Like [`Self::of_all`], for a PEM file.
    pub fn of_file(path: &Path) -> Option<Self> {
        Self::of_all(&certificates(path).ok()?)
    }

    /// Whether `now` is within the dates.
    pub fn includes(self, now: Duration) -> bool {
        (self.from..=self.until).contains(&now)
    }

    /// Whether the certificate lasts less than three days, and so must be renewed by a program.
    pub fn is_short_lived(self) -> bool {
        self.until.saturating_sub(self.from) < 3 * DAY
    }

    /// How long before its expiry the certificate is reported. Programs renew a short-lived one
    /// when a fifth of its lifetime is left, or sooner.
    pub fn notice(self) -> Duration {
        if self.is_short_lived() { self.until.saturating_sub(self.from) / 6 } else { WARN_BEFORE }
    }

    /// Completes the sentence "the certificate …", if it is invalid at `now` or expires soon.
    pub fn warning(self, now: Duration) -> Option<String> {
        let date = |time: Duration| (rcgen::date_time_ymd(1970, 1, 1) + time).date();
        let Some(left) = self.until.checked_sub(now) else {
            return Some(format!("has expired on {}", date(self.until)));
        };
        if now < self.from {
            return Some(format!("is not valid before {}", date(self.from)));
        }
        let when = match left.as_secs() / DAY.as_secs() {
            0 => "within a day".to_owned(),
            1 => "in 1 day".to_owned(),
            days => format!("in {days} days"),
        };
        (left < self.notice()).then(|| format!("expires on {}, {when}", date(self.until)))
    }

    /// Reads the field `validity` (RFC 5280, section 4.1), which `rustls` does not expose.
    fn of(certificate: &[u8]) -> Option<Self> {
        const VERSION_TAG: u8 = 0xa0;
        let fields = elements(elements(certificate)?.first()?)?;
        let has_version = fields.first()?.starts_with(&[VERSION_TAG]);
        let dates = elements(fields.get(3 + usize::from(has_version))?)?;
        Some(Self { from: time(dates.first()?)?, until: time(dates.get(1)?)? })
    }
}

/// Splits a DER sequence.
pub(crate) fn elements(der: &[u8]) -> Option<Vec<Vec<u8>>> {
    #[expect(clippy::redundant_closure_for_method_calls, reason = "its lifetimes are too narrow")]
    yasna::parse_der(der, |reader| reader.collect_sequence_of(|it| it.read_der())).ok()
}

fn time(der: &[u8]) -> Option<Duration> {
    let short = yasna::parse_der(der, |it| Ok(*it.read_utctime()?.datetime()));
    let long = |_| yasna::parse_der(der, |it| Ok(*it.read_generalized_time()?.datetime()));
    let seconds = short.or_else(long).ok()?.unix_timestamp();
    Some(Duration::from_secs(seconds.try_into().unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::*;

    fn certificate(from: i32, until: i32) -> CertificateDer<'static> {
        let mut params = CertificateParams::default();
        params.not_before = date_time_ymd(from, 1, 1);
        params.not_after = date_time_ymd(until, 1, 1);
        params.self_signed(&KeyPair::generate().unwrap()).unwrap().into()
    }

    #[test]
    fn a_chain_is_reported_four_weeks_before_its_first_certificate_expires() {
        let chain = [certificate(1971, 9999), certificate(1960, 1972), vec![0x30, 0].into()];
        let validity = Validity::of_all(&chain).unwrap();
        assert_eq!(validity, Validity { from: 365 * DAY, until: 730 * DAY });
        for (day, warning) in [
            (364, Some("is not valid before 1971-01-01")),
            (702, None),
            (703, Some("expires on 1972-01-01, in 27 days")),
            (730, Some("expires on 1972-01-01, within a day")),
            (731, Some("has expired on 1972-01-01")),
        ] {
            assert_eq!(validity.warning(day * DAY).as_deref(), warning);
        }
        let daily = Validity { from: Duration::ZERO, until: DAY };
        assert_eq!(daily.warning(Duration::from_hours(20)), None);
        assert!(daily.warning(Duration::from_hours(21)).is_some());
    }

    #[test]
    fn fuzz_the_dates() {
        bolero::check!().for_each(|bytes: &[u8]| {
            assert!(Validity::of(bytes).is_none() || bytes.len() > 30);
        });
    }
}
