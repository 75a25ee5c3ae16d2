//! This build beside another one: the same loads on an image, in turns.
//!
//! Each round has new clusters, as where an image's objects happen to lie changes its rates.

use super::Args;
use super::ageing::LOADS;
use super::side::{Load, Nacre, Side as _};
use anyhow::Context as _;
use std::path::Path;

pub fn run(args: &Args) -> anyhow::Result<()> {
    let other = args.peer.as_ref().context("--peer names the other build's program")?;
    let programs = [nacre_tests::tool::nacre(), Path::new(other).canonicalize()?];
    let mut rates = vec![Vec::new(); LOADS.len()];
    for round in 0..args.rounds {
        let mut sides = Vec::new();
        for side in [round % 2, 1 - round % 2] {
            sides.push((side, Nacre::of(programs[side].clone(), &args.size, "4G", &args.set)?));
        }
        for (load, rates) in LOADS.iter().zip(&mut rates) {
            let mut pair = [0.0; 2];
            for (side, nacre) in &sides {
                pair[*side] = nacre.load(load, args.seconds)?.per_second;
            }
            rates.push(pair);
        }
    }
    println!(
        "{} rounds of {} s: this, the other, ratio with standard error",
        args.rounds, args.seconds
    );
    for (load, pairs) in LOADS.iter().zip(rates) {
        print_ratio(load, &pairs);
    }
    Ok(())
}

/// Prints the mean rates of two sides, and the geometric mean of their ratios.
pub fn print_ratio(load: &Load, pairs: &[[f64; 2]]) {
    let count = pairs.len() as f64;
    let mean = |of: &dyn Fn(&[f64; 2]) -> f64| pairs.iter().map(of).sum::<f64>() / count;
    let (ratio, error) = mean_ratio(pairs);
    let (this, other) = (mean(&|pair| pair[0]), mean(&|pair| pair[1]));
    println!("{:30} {this:7.0}/s {other:7.0}/s  {ratio:.3} +- {error:.3}", load.name());
}

/// The geometric mean of the pairs' ratios, and its relative standard error.
pub fn mean_ratio(pairs: &[[f64; 2]]) -> (f64, f64) {
    let count = pairs.len() as f64;
    let logs = || pairs.iter().map(|pair| (pair[0] / pair[1]).ln());
    let mean = logs().sum::<f64>() / count;
    let variance = logs().map(|log| (log - mean).powi(2)).sum::<f64>() / (count - 1.0);
    (mean.exp(), (variance / count).sqrt())
}
