//! The weights with which the scheduler scores nodes.

use prism_daemon::ScoreWeights;

use crate::help;

pub(crate) const FILE_KEYS: [&str; 1] = ["score_weights"];

const WEIGHT_MAX: f64 = 100.0;

// Both the flag and the key of the configuration file.
#[derive(Debug, Default, clap::Args, serde::Deserialize)]
#[serde(default)]
pub(crate) struct ScoreArgs {
    /// Weights of the node score, each from 0 to 100; a negative pack spreads work; omitted weights keep their defaults; only the leader's apply, so use one value on all servers [default: rtt=1,load=1,queue=0.5,unreliability=4,pack=0.5,strand=4,fragment=4]
    #[arg(long, global = true, env = "PRISM_SCORE_WEIGHTS")]
    #[arg(value_name = "NAME=WEIGHT,...", help_heading = help::CLUSTER)]
    score_weights: Option<String>,
}

pub(crate) fn read(flags: ScoreArgs, file: ScoreArgs) -> Result<ScoreWeights, String> {
    let text = flags.score_weights.or(file.score_weights);
    parse(&text.unwrap_or_default()).map_err(|why| format!("--score-weights: {why}"))
}

fn parse(text: &str) -> Result<ScoreWeights, String> {
    let mut weights = ScoreWeights::default();
    let mut seen = Vec::new();
    for entry in text.split(',').filter(|entry| !entry.trim().is_empty()) {
        let (name, value) = entry
            .split_once('=')
            .ok_or_else(|| format!("expected NAME=WEIGHT, such as load=2, found {entry:?}"))?;
        let name = name.trim();
        let (weight, min) = match name {
            "rtt" => (&mut weights.rtt, 0.0),
            "load" => (&mut weights.load, 0.0),
            "queue" => (&mut weights.queue, 0.0),
            "unreliability" => (&mut weights.unreliability, 0.0),
            "pack" => (&mut weights.pack, -WEIGHT_MAX),
            "strand" => (&mut weights.strand, 0.0),
            "fragment" => (&mut weights.fragment, 0.0),
            _ => {
                return Err(format!(
                    "unknown weight {name:?}; use rtt, load, queue, unreliability, pack, strand or fragment"
                ));
            }
        };
        if seen.contains(&name) {
            return Err(format!("{name} is given twice; remove one"));
        }
        seen.push(name);
        let number = value.trim().parse::<f64>().ok();
        *weight = number
            .filter(|number| (min..=WEIGHT_MAX).contains(number))
            .ok_or_else(|| {
                format!("{name} must be a number from {min} to {WEIGHT_MAX}, found {value:?}")
            })?;
    }
    Ok(weights)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_documented_weights_are_the_defaults() {
        for text in [
            "",
            "rtt=1,load=1,queue=0.5,unreliability=4,pack=0.5",
            "strand=4,fragment=4",
        ] {
            assert_eq!(parse(text), Ok(ScoreWeights::default()));
        }
    }

    #[test]
    fn a_flag_replaces_the_weights_of_the_file() {
        let args = |text: &str| ScoreArgs {
            score_weights: Some(text.to_owned()),
        };
        let expected = ScoreWeights {
            pack: -2.0,
            rtt: 0.0,
            ..ScoreWeights::default()
        };
        assert_eq!(read(args("pack=-2, rtt=0"), args("load=9")), Ok(expected));
    }

    #[test]
    fn unusable_weights_are_refused() {
        for text in [
            "load",
            "lod=1",
            "load=",
            "load=-1",
            "load=NaN",
            "rtt=inf",
            "pack=101",
            "rtt=1,rtt=2",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
