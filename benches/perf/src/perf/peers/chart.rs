//! An SVG bar chart of each cell's ratio at each MTU, on a logarithmic axis, with its target.

use super::cells::CELLS;
use super::report::figure;
use super::results::Results;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

const WIDTH: i32 = 820;
const LABEL_WIDTH: i32 = 230;
const TOP: i32 = 60;
const BAR_HEIGHT: i32 = 11;
/// Bars end at the first and last of these.
const TICKS: [f64; 6] = [0.25, 0.5, 1.0, 2.0, 4.0, 8.0];
const COLORS: [RGBColor; 3] =
    [RGBColor(0, 110, 180), RGBColor(130, 195, 235), RGBColor(150, 150, 150)];
const TARGET_COLOR: RGBColor = RGBColor(190, 60, 40);

fn x_of(ratio: f64) -> i32 {
    let [low, .., high] = TICKS;
    let fraction = (ratio.clamp(low, high) / low).log(high / low);
    LABEL_WIDTH + (fraction * f64::from(WIDTH - LABEL_WIDTH - 60)) as i32
}

pub fn draw(results: &Results) -> anyhow::Result<String> {
    let series: Vec<_> = results.mtus().into_iter().zip(COLORS.into_iter().cycle()).collect();
    let bars_height = BAR_HEIGHT * series.len() as i32;
    let bottom = TOP + (bars_height + 10) * CELLS.len() as i32;
    let mut svg = String::new();
    let area =
        SVGBackend::with_string(&mut svg, (WIDTH as u32, bottom as u32 + 30)).into_drawing_area();
    let label = |text: &str, at, size: i32, anchor| {
        area.draw_text(
            text,
            &TextStyle::from(("sans-serif", size)).pos(Pos::new(anchor, VPos::Center)),
            at,
        )
    };
    let bar = |from, to, color: RGBColor| area.draw(&Rectangle::new([from, to], color.filled()));
    area.fill(&WHITE)?;
    label(
        "Nacre's rate relative to the peer (higher is better)",
        (WIDTH / 2, 16),
        20,
        HPos::Center,
    )?;
    let legend = series.iter().map(|&(mtu, color)| (format!("MTU {mtu}"), color));
    for (x, (text, color)) in
        (LABEL_WIDTH..).step_by(120).zip(legend.chain([("Target".into(), TARGET_COLOR)]))
    {
        bar((x, 35), (x + 10, 45), color)?;
        label(&text, (x + 15, 40), 15, HPos::Left)?;
    }
    for tick in TICKS {
        bar((x_of(tick), TOP - 5), (x_of(tick) + 1, bottom), RGBColor(210, 210, 210))?;
        label(&tick.to_string(), (x_of(tick), bottom + 12), 15, HPos::Center)?;
    }
    for (top, cell) in (TOP..).step_by(bars_height as usize + 10).zip(&CELLS) {
        label(cell.title, (10, top + bars_height / 2), 16, HPos::Left)?;
        for (y, &(mtu, color)) in (top..).step_by(BAR_HEIGHT as usize).zip(&series) {
            let Some((ratio, _)) = results.ratio(mtu, cell, cell.peers) else { continue };
            bar((x_of(ratio.min(1.0)), y), (x_of(ratio.max(1.0)) + 1, y + BAR_HEIGHT), color)?;
            let at = (x_of(ratio.max(cell.target)) + 8, y + BAR_HEIGHT / 2);
            label(&figure(Some(ratio)), at, 13, HPos::Left)?;
        }
        let x = x_of(cell.target);
        bar((x, top - 2), (x + 2, top + bars_height + 2), TARGET_COLOR)?;
    }
    area.present()?;
    drop(area);
    Ok(svg)
}
