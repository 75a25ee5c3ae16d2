"""Tests the real gate in small repositories, and the project's own table of suites."""

import os
import re
import shutil
import subprocess
import tempfile
import time
import unittest
from pathlib import Path
from unittest import mock

import catalog
import machine
import schedule
import sources
from record import RECORD, Outcome

TABLE = """
prose = ["README.md"]
exclusive = ["order"]
skip.known = "no dm-crypt"
need.tool = { about = "the tool", check = '[ -e "$OUT/tool" ]', get = 'cp "$OUT/shop" "$OUT/tool"' }
suite.first.run = 'echo first >>"$OUT/ran"; grep -q right product'
suite.second.run = '''
echo second >>"$OUT/ran"
[ -z "${NACRE_BIN:-}" ]
if [ -e "$OUT/hang" ]; then
    trap 'touch "$OUT/cleaned"' EXIT
    # Like a suite's script, a child is running when the signal comes.
    /usr/bin/python3 -c "import time; open('$OUT/hangs', 'w'); time.sleep(100)"
fi
. "$OUT/also"'''
suite.first.uses = ["order"]
suite.second.uses = ["order"]
suite.second.may_skip = ["known"]
suite.third = { run = 'echo third >>"$OUT/ran"', needs = ["tool"], lane = "alone", pure = true }
"""
FILES = {
    catalog.TABLE: TABLE,
    ".gitignore": "*.swp\n",
    "README.md": "prose\n",
    "product": "right\n",
    "Cargo.toml": '[workspace.dependencies]\nosd.path = "osd"\n',
    "tests/sim/Cargo.toml": "[dependencies]\nosd.workspace = true\n",
    "osd/Cargo.toml": "",
    "osd/lib.rs": "",
    "osd/nested/Cargo.toml": "",
    "osd/nested/lib.rs": "",
}


class InRepository(unittest.TestCase):
    def setUp(self):
        self.out = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.out)
        self.checkout = self.out / "checkout"
        shutil.copytree(Path(__file__).parent, self.checkout / "tests/gate",
                        ignore=shutil.ignore_patterns("record.txt", "__pycache__"))
        for name in "shop", "also", "ran":
            (self.out / name).touch()
        (self.checkout / "xtask").mkdir()
        (self.checkout / "xtask/own-target").symlink_to("/bin/true")
        self.use_machine("one")
        self.git("init", "-q")
        self.commit(FILES)

    def use_machine(self, name):
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(self.out / name),
                            "OUT": str(self.out), "TMPDIR": str(self.out)}

    def git(self, *arguments):
        subprocess.run(["git", "-c", "user.name=Test", "-c", "user.email=test@example.com",
                        *arguments], cwd=self.checkout, env=self.environment, check=True)

    def write(self, files):
        for name, text in files.items():
            (self.checkout / name).parent.mkdir(parents=True, exist_ok=True)
            (self.checkout / name).write_text(text)

    def commit(self, files):
        self.write(files)
        self.git("add", "-A")
        self.git("commit", "-qm", "Change")

    def clone(self):
        self.git("clone", "-q", ".", self.out / "clone")
        self.checkout = self.out / "clone"

    def start(self, *arguments):
        return subprocess.Popen([self.checkout / "tests/gate/run", *arguments], text=True,
                                env=self.environment, stdout=subprocess.PIPE,
                                stderr=subprocess.STDOUT)

    def gate(self, status, expected, *arguments, command="release"):
        with self.start(command, *arguments) as process:
            output = process.communicate()[0]
        self.assertEqual(process.returncode, status, output)
        self.assertRegex(output, expected)

    def ran(self):
        steps = (self.out / "ran").read_text().split()
        (self.out / "ran").write_text("")
        return steps

    def kill_in_second_step(self):
        (self.out / "hang").touch()
        with self.start("release") as process:
            while not (self.out / "hangs").exists():
                self.assertIsNone(process.poll())
                time.sleep(0.02)
            process.kill()
        (self.out / "hang").unlink()
        self.assertEqual(self.ran(), ["first", "second"])

    def test_a_killed_gate_resumes_in_a_fresh_clone(self):
        self.kill_in_second_step()
        self.clone()
        (self.out / "also").write_text('[ -e "$OUT/cleaned" ]')
        self.gate(0, "3 passed.*\n.* passes the gate")
        self.assertEqual(self.ran(), ["second", "third"])
        self.gate(0, "passes the gate")
        self.assertEqual(self.ran(), [])

    def test_the_next_run_ends_the_daemons_that_a_step_left_and_frees_their_files(self):
        (self.out / "also").write_text("""
            mktemp >"$OUT/file"
            setsid flock "$OUT/daemon" sleep 100 &
            while flock --nonblock "$OUT/daemon" true; do sleep 0.02; done""")
        self.gate(0, "passes the gate")
        file = Path((self.out / "file").read_text().strip())
        self.assertTrue(file.exists())

        self.gate(0, "passes the gate")
        self.assertFalse(file.exists())
        subprocess.run(["flock", "--wait", "60", self.out / "daemon", "true"], check=True)

    def test_a_committed_record_resumes_on_another_machine(self):
        self.kill_in_second_step()
        self.commit({})
        self.clone()
        self.use_machine("two")
        self.gate(0, "passes the gate")
        self.assertEqual(self.ran(), ["second", "third"])

    def test_two_steps_run_at_once_unless_they_use_the_same_thing(self):
        # The first step ends only once the last has started, and the second must come after it.
        wait = 'timeout 60 sh -c "until [ -e $OUT/beside ]; do sleep 0.02; done"; touch "$OUT/over"'
        last = """suite.last.run = 'sleep 1; touch "$OUT/beside"'"""
        (self.out / "also").write_text('[ -e "$OUT/over" ]')
        self.commit({catalog.TABLE: TABLE.replace("grep -q right product", wait) + last})
        self.gate(0, "4 passed")

    def test_a_bug_fails_until_it_is_fixed_and_is_not_retried(self):
        self.commit({"product": "wrong\n"})
        self.gate(1, r"failed +first .*exit status 1: see .*first.log")
        self.ran()
        self.gate(1, "failed +first")
        self.assertEqual(self.ran(), [])
        self.commit({"product": "right\n"})
        self.gate(0, "passes the gate")

    def test_no_other_result_hides_a_failure_on_this_machine(self):
        (self.out / "also").write_text("false")
        self.gate(1, "failed +second")
        (self.out / "also").write_text("")
        self.commit({"product": "right again\n"})
        self.gate(0, "passes the gate")

        self.commit({"product": FILES["product"]})
        self.use_machine("two")
        self.gate(0, "passes the gate")
        self.use_machine("one")
        self.gate(1, "failed +second", "--status")
        self.gate(1, "failed +second")

    def test_a_second_attempt_that_is_skipped_leaves_the_failure(self):
        (self.out / "also").write_text("false")
        self.gate(1, "failed +second")
        (self.out / "also").write_text("echo 'skipped: no tool'")
        self.gate(1, "1 failed", "--again", "luck", "second")
        (self.out / "also").write_text("")
        self.gate(1, "failed +second")

    def test_the_record_keeps_the_reason_of_a_second_attempt(self):
        (self.out / "also").write_text("false")
        self.gate(1, "failed +second")
        (self.out / "also").write_text("")
        self.gate(2, "a step that has failed", "--again", "luck", "first")
        self.gate(0, "passes the gate", "--again", "the disk\nwas full", "second")
        self.gate(0, "passed +second .*after a failure, because: the disk was full", "--status")

    def test_a_skipped_suite_fails_unless_it_is_listed_as_impossible(self):
        (self.out / "shop").unlink()
        self.gate(1, "skipped +third .*needs the tool")
        self.gate(1, "2 passed, 0 failed, 1 skipped", command="suites")
        self.commit({catalog.TABLE: TABLE.replace("about =", 'impossible = "no shop", about =')})
        self.gate(0, "impossible +third .*no shop", "--status")
        (self.out / "shop").touch()
        self.gate(0, "3 passed")

    def test_a_need_may_be_only_packages(self):
        self.write({"xtask/packages": '#!/bin/sh\n[ "$1" = jq ]\n'})
        (self.checkout / "xtask/packages").chmod(0o755)
        need = 'need.json = { about = "jq", packages = ["jq"] }\nsuite.first.needs = ["json"]\n'
        self.commit({catalog.TABLE: TABLE + need})
        self.gate(0, "3 passed")

    def test_a_test_that_is_skipped_within_a_suite_counts(self):
        (self.out / "also").write_text("echo 'skipped: fio is not installed'")
        self.gate(1, "skipped +second .*fio is not installed")
        (self.out / "also").write_text("echo 'skipped: this machine has no dm-crypt'")
        self.gate(0, "passes the gate")

    def test_an_edited_source_makes_the_results_stale_that_depend_on_it(self):
        self.gate(0, "passes the gate")
        self.commit({"README.md": "other prose\n"})
        self.gate(0, "3 passed", "--status")

        self.write({"README.md new": ""})
        self.gate(1, "3 stale(.|\n)*Not committed: README.md new", "--status")
        self.gate(2, "commit or remove the changes in README.md new")
        (self.checkout / "README.md new").unlink()
        self.git("update-index", "--assume-unchanged", "product")
        self.gate(1, "Not committed: product", "--status")
        self.git("update-index", "--no-assume-unchanged", "product")

        self.commit({"osd/nested/lib.rs": "edited"})
        self.gate(1, "stale +first(.|\n)*passed +third", "--status")
        self.commit({"osd/lib.rs": "edited"})
        self.gate(1, "3 stale", "--status")

    def test_an_edited_command_makes_only_its_own_result_stale(self):
        self.gate(0, "passes the gate")
        self.commit({catalog.TABLE: TABLE.replace("grep -q", "grep")})
        self.gate(1, "2 passed, 1 stale", "--status")

    def test_a_step_during_which_the_sources_change_has_no_result(self):
        (self.out / "also").write_text("echo more >>product")
        self.gate(2, r"the sources changed while second ran \(product\)")
        self.git("checkout", "-q", "product")
        self.gate(1, "not run +second", "--status")

        (self.out / "also").write_text("echo more >>product; git checkout -q product")
        self.gate(2, r"the sources changed while second ran \(product\)")

    def test_naming_steps_or_another_binary_proves_nothing(self):
        self.environment["NACRE_BIN"] = "/bin/true"
        self.gate(1, "passed +second(.|\n)*does not pass", "second")
        self.assertEqual(self.ran(), ["second"])

    def test_the_gate_builds_apart_from_other_checkouts(self):
        self.environment["CARGO_TARGET_DIR"] = str(self.out / "target")
        (self.out / "also").write_text('[ "$CARGO_TARGET_DIR" != "$OUT/target" ]')
        self.gate(0, "passes the gate")
        self.gate(1, "failed +second", command="suites")

    def test_bad_input_gets_an_error_before_anything_runs(self):
        self.gate(2, "no suite is called 'odd'", "first", "odd")
        self.gate(1, "passed +first", "first")
        good = (self.checkout / RECORD).read_text()
        for text in (good.replace(" passed ", " failed "), good[:-9], good + good, "\0\xff",
                     f"<<<<<<< HEAD\n{good}"):
            self.write({RECORD: text})
            self.gate(2, r"line \d of .*record.txt is damaged")

        for text, error in [("nedes = []", "nedes"), ("needs = ['odd']", "'odd'"),
                            ("seeds = 199", "at least 200 seeds"), ("x = [", "cannot read")]:
            self.write({catalog.TABLE: f"{TABLE}suite.first.{text}\n"})
            self.gate(2, error)
        self.write({catalog.TABLE: TABLE.replace('exclusive = ["order"]', "exclusive = []")})
        self.gate(2, "'order'")
        self.assertEqual(self.ran(), ["first"])


class Judging(unittest.TestCase):
    def test_a_status_of_zero_is_not_enough(self):
        for output, outcome in [
                ("test result: ok. 0 passed; 0 failed\n", Outcome.FAILED),
                ("test result: ok. 0 passed;\ntest result: ok. 2 passed;\n", Outcome.PASSED),
                ("test_a (web.A) ... skipped 'no browser'\n", Outcome.SKIPPED),
                ("skipped tests/files: mounts: only root can mount\n", Outcome.SKIPPED),
                ("      3 skipped: no such capability\n", Outcome.SKIPPED),
                ("\t\x1b[33mskipped: no tool\n", Outcome.SKIPPED),
                ("test mounts ... skipped: no tool\n", Outcome.SKIPPED),
                ("Ran 0 tests in 0.000s\n", Outcome.FAILED),
                ("0 passed, 0 failed\n", Outcome.FAILED),
                ("2 files were skipped: both empty\n", Outcome.PASSED)]:
            self.assertEqual(machine.judge(catalog.Step("a", ""), 0, output)[0], outcome, output)

    def test_a_step_is_ended_at_its_limit_and_a_starved_one_first_gets_the_machine(self):
        with tempfile.TemporaryDirectory() as folder, \
                mock.patch.multiple(machine, CACHE=Path(folder), LOGS=Path(folder)), \
                mock.patch.object(tempfile, "tempdir", folder), \
                mock.patch.object(catalog, "STEP_MINUTES", 0.01):
            step = catalog.Step("a", "sleep 100", lane=catalog.Lane.BACKGROUND)
            own, runs = machine.Machine(catalog.Catalog([step], {}, []), dict(os.environ)), []
            with own.lock, mock.patch.object(own, "run", wraps=own.run) as attempts:
                schedule.run_steps(own, [step], None, lambda _, run: runs.append(run))
            self.assertEqual([call.args[1] for call in attempts.call_args_list],
                             [catalog.Lane.BACKGROUND, catalog.Lane.ALONE])
            self.assertEqual([(run.outcome, run.is_timeout) for run in runs],
                             [(Outcome.FAILED, True)])


class OwnTable(unittest.TestCase):
    def setUp(self):
        self.catalog = catalog.load()

    def test_no_code_reads_the_prose_that_is_left_out(self):
        # The benchmarks write their figures, and the tarball has a copy of the changelog.
        others = [":!*.md", ":!tests/gate", ":!benches/perf", ":!deploy/tarball/build",
                  ":!deploy/debian/build", ":!xtask/src/links.rs"]
        for path in sources.git("ls-files", *self.catalog.prose).split():
            # Tests also create files of their own that are called README.md.
            name = re.escape(path.removeprefix("docs/") if path.count("/") > 1 else f"/{path}")
            found = subprocess.run(["git", "grep", "-nP", rf'^(?!\s*(//|#|""")).*{name}', "--",
                                    *others], cwd=catalog.ROOT, capture_output=True, text=True)
            self.assertEqual((found.returncode, found.stdout), (1, ""))

    def test_each_program_with_ignored_tests_has_a_suite_that_runs_them(self):
        parts = {part for step in self.catalog.steps
                 for part in step.run.partition(" --ignored ")[2].split()}
        for path in sources.git("grep", "-l", r"^ *#\[ignore", "tests/*.rs").split():
            self.assertIn(path.split("/")[1], parts)

    def test_the_commands_name_scripts_that_exist(self):
        for step in self.catalog.steps:
            for path in re.findall(r"\btests/[\w/-]+", step.run):
                self.assertTrue(os.access(catalog.ROOT / path, os.X_OK), f"{step.name}: {path}")


if __name__ == "__main__":
    unittest.main(buffer=True)
