//! Deep scrubs on slow disks: see [`nacre_sim::ageing::scrubs`].

use nacre_sim::ageing::{cold_scrub_speed, damage, scrubs};

#[test]
fn a_deep_scrub_goes_on_after_a_power_cut_and_forgets_no_error() {
    assert_eq!(scrubs::resume_after_power_cut(false), Ok(()));
}

#[test]
fn a_requested_deep_scrub_outlasts_a_power_cut() {
    assert_eq!(scrubs::order_outlasts_power_cut(false), Ok(()));
}

#[test]
fn writes_during_a_deep_scrub_are_no_damage() {
    assert_eq!(scrubs::beside_writes(false), Ok(()));
}

#[test]
fn damaged_compressed_data_is_reported_and_never_returned() {
    assert_eq!(damage::compressed_data_rots(false), Ok(()));
}

#[test]
fn a_deep_scrub_reads_14_tb_of_cold_data_in_a_week() {
    let (speed, needed) = (cold_scrub_speed(1).unwrap(), 14e6 / (7.0 * 86_400.0));
    println!("{speed:.1} MB/s of simulated time");
    assert!(speed >= needed, "{speed:.1} MB/s, of {needed:.1}");
}
