//! Finds the multi-step retry (MSR) rules that Ceph 19 writes for erasure-coded pools.

/// The map without its MSR rules and tunables, and the names of those rules. Line numbers stay.
/// It expects one statement per line, as `crushtool -d` prints them.
pub fn without_msr_rules(text: &str) -> (String, Vec<String>) {
    let (mut lines, mut names) = (Vec::new(), Vec::new());
    // The rule that is open: its first line and its name.
    let (mut rule, mut is_msr) = (None, false);
    for line in text.lines() {
        let code = line.split('#').next().unwrap_or_default();
        lines.push(line);
        let last = lines.len() - 1;
        match code.split_whitespace().collect::<Vec<_>>()[..] {
            ["tunable", "msr_descents" | "msr_collision_tries", _] => lines[last] = "",
            ["rule", name, ..] => (rule, is_msr) = (Some((last, name)), false),
            ["type", "msr_firstn" | "msr_indep"] => is_msr = true,
            ["}"] => {
                if let Some((first, name)) = rule.take().filter(|_| is_msr) {
                    lines[first..].fill("");
                    names.push(format!("rule {name}"));
                }
            }
            _ => {}
        }
    }
    (lines.join("\n") + "\n", names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_msr_rules_are_left_out() {
        let plain = "rule a {\n type replicated\n}\n";
        let text = format!("tunable msr_descents 100\nrule b {{\n type msr_indep\n}}\n{plain}");
        assert_eq!(without_msr_rules(&text), (format!("\n\n\n\n{plain}"), vec!["rule b".into()]));
    }
}
