//! Tests of configuration loading and validation.

use super::*;

fn flags(pairs: &[(&str, &str)]) -> Layers {
    let own = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    Layers { flags: pairs.iter().map(own).collect(), ..Layers::default() }
}

#[test]
fn shipped_file_states_the_defaults() {
    let text = include_str!("../../../conf/starling.toml");
    let shipped: Config = toml::from_str(text).unwrap();
    assert_eq!(shipped, Config::default());
    for (section, keys) in Value::try_from(Config::default()).unwrap().as_table().unwrap() {
        let Some(keys) = keys.as_table() else {
            assert!(text.contains(&format!("{section} =")), "{section} is not shown");
            continue;
        };
        for key in keys.keys() {
            let shown = text.split(&format!("[{section}]")).nth(1).expect("section is shown");
            let shown = shown.split("\n[").next().unwrap();
            assert!(shown.contains(&format!("{key} =")), "{section}.{key} is not shown");
        }
    }
}

use toml::Value;

#[test]
fn later_layers_win() {
    let file = Some(("f.toml".to_owned(), "[cql]\nport = 1\n[admin]\nport = 2".to_owned()));
    let environment = vec![
        ("STARLING_CQL__PORT".to_owned(), "3".to_owned()),
        ("STARLING_NODE__RACK".to_owned(), "7".to_owned()),
        ("HOME".to_owned(), "/root".to_owned()),
    ];
    let flags = vec![("cql.port".to_owned(), "4".to_owned())];
    let config = Config::load(&Layers { file, environment, flags }).unwrap();
    assert_eq!((config.cql.port, config.admin.port), (4, 2));
    assert_eq!(config.node.rack, "7");
}

#[test]
fn an_unknown_key_is_refused_with_its_location() {
    let file = Some(("f.toml".to_owned(), "[cql]\nport = 1\nprot = 2".to_owned()));
    let error = Config::load(&Layers { file, ..Layers::default() }).unwrap_err().to_string();
    assert!(error.contains("line 3, column 1") && error.contains("prot"), "{error}");
    let error = Config::load(&flags(&[("cql.prot", "2")])).unwrap_err().to_string();
    assert!(error.contains("--set cql.prot=2") && error.contains("prot"), "{error}");
}

fn load_variable(name: &str, value: &str) -> Result<Config, ConfigError> {
    let environment = vec![(name.to_owned(), value.to_owned())];
    Config::load(&Layers { environment, ..Layers::default() })
}

#[test]
fn the_variables_of_kubernetes_services_are_ignored() {
    for service in ["STARLING", "STARLING_CQL", "STARLING__EU_1"] {
        for (suffix, value) in [
            ("SERVICE_HOST", "10.0.0.1"),
            ("SERVICE_PORT", "9042"),
            ("SERVICE_PORT_CQL_TLS", "9142"),
            ("PORT", "tcp://10.0.0.1:9042"),
            ("PORT_9042_TCP", "tcp://10.0.0.1:9042"),
            ("PORT_9042_TCP_PROTO", "tcp"),
            ("PORT_9042_TCP_PORT", "9042"),
            ("PORT_53_UDP_ADDR", "10.0.0.1"),
        ] {
            let name = format!("{service}_{suffix}");
            assert_eq!(load_variable(&name, value), Ok(Config::default()), "{name}");
        }
    }
}

#[test]
fn a_misspelled_variable_is_refused_by_name() {
    for (name, value) in [
        ("STARLING_CQL_PORT", "9043"),
        ("STARLING_PORT", "9043"),
        ("STARLING_CQL__PROT", "9043"),
        ("STARLING_CQL__PORT", "tcp://10.0.0.1:9042"),
        ("STARLING_CLUSTER_SEEDS", "a:7000"),
    ] {
        let error = load_variable(name, value).unwrap_err().to_string();
        assert!(error.starts_with(&format!("{name}: ")), "{error}");
    }
}

#[test]
fn units_are_read_and_shown() {
    let config =
        Config::load(&flags(&[("timeouts.write", "150ms"), ("cql.frame_bytes_max", "1MiB")]))
            .unwrap();
    assert_eq!(config.timeouts.write, Duration::from_millis(150));
    assert_eq!(config.cql.frame_bytes_max, ByteSize::mib(1));
    assert_eq!("4096B".parse::<ByteSize>().unwrap().to_string(), "4KiB");
    for (text, shown) in [("512Mi", "512MiB"), ("2 gib", "2GiB"), ("1024Gi", "1TiB")] {
        assert_eq!(text.parse::<ByteSize>().unwrap().to_string(), shown);
    }
    assert_eq!("1TiB".parse::<ByteSize>().unwrap().bytes(), 1 << 40);
    for wrong in ["", "5", "5i", "5M", "MiB", "1.5MiB", "99999999999GiB", "1 mb"] {
        assert!(wrong.parse::<ByteSize>().is_err(), "{wrong}");
    }
}

#[test]
fn a_store_size_is_a_size_or_auto() {
    let cache = |text| Config::load(&flags(&[("store.cache_bytes", text)]));
    assert_eq!(cache("32MiB").unwrap().store.cache_bytes, Some(ByteSize::mib(32)));
    assert_eq!(cache("0").unwrap().store.cache_bytes, Some(ByteSize::mib(0)));
    assert_eq!(cache("auto").unwrap().store.cache_bytes, None);
    let error = cache("large").unwrap_err().to_string();
    assert!(error.ends_with("GiB or TiB, or \"auto\""), "{error}");
}

#[test]
fn words_are_read_in_any_case() {
    let text = "[tables]\ndefault_conflict = \"MERGE\"".to_owned();
    let set = flags(&[("internode.compression", "Rack"), ("store.cache_bytes", "AUTO")]);
    let config = Config::load(&Layers { file: Some(("f.toml".to_owned(), text)), ..set }).unwrap();
    assert_eq!(config.tables.default_conflict, DefaultConflict::Merge);
    assert_eq!(config.internode.compression, InternodeCompression::Rack);
    assert_eq!(config.store.cache_bytes, None);
}

#[test]
fn seeds_are_given_as_a_list() {
    let config =
        Config::load(&flags(&[("cluster.seeds", "127.0.0.1:7000, b:7000, c:7000")])).unwrap();
    assert_eq!(config.cluster.seeds, ["127.0.0.1:7000", "b:7000", "c:7000"]);
    assert_eq!(config.cluster.nodes_needed(), 3);
}

#[test]
fn a_validation_error_names_the_key() {
    let cases = [
        (vec![("cluster.seeds", "a:1,b:1")], "cluster.seeds"),
        (vec![("cluster.seeds", "127.0.0.1")], "cluster.seeds"),
        (vec![("cluster.seeds", "::1")], "cluster.seeds"),
        (vec![("cluster.seeds", ":7000")], "cluster.seeds"),
        (vec![("cluster.partitions", "0")], "cluster.partitions"),
        (vec![("cql.port", "0")], "cql.port"),
        (vec![("node.name", "a | b")], "node.name"),
        (vec![("listen.address", "0.0.0.0")], "listen.advertise"),
        (vec![("listen.address", "10.0.0.1")], "--insecure"),
        (vec![("cql.tls_cert", "a.pem")], "together with cql.tls_key"),
        (vec![("cql.tls_cert", "a.pem"), ("cql.tls_key", "a.pem")], "security.secret_file"),
        (vec![("cql.tls_client_ca", "a.pem")], "security.secret_file"),
        (vec![("cql.advertise", "0.0.0.0")], "cql.advertise"),
        (vec![("node.init_dir", "init"), ("cluster.seeds", "a:1")], "node.init_dir"),
        (vec![("cql.tls_names", "db_1")], "cql.tls_names"),
        (vec![("siblings.warn", "101")], "siblings.warn"),
        (vec![("siblings.bytes_max", "61MiB")], "internode.frame_bytes_max"),
        (vec![("internode.frame_bytes_max", "35MiB")], "internode.frame_bytes_max"),
        (vec![("durability", "periodic")], "durability"),
    ];
    for (settings, named) in cases {
        let error = Config::load(&flags(&settings)).unwrap_err().to_string();
        assert!(error.contains(named), "{settings:?}: {error}");
    }
}
