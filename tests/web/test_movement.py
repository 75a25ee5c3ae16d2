"""The overview shows the progress of data movement."""

from dashboard import ClusterTest, Session, text_of, wait_for


class Movement(ClusterTest):
    OPTIONS = ["--osds", "4"]

    def test_progress_is_shown_until_the_moves_are_done(self):
        session = Session(self.link(), self.tls).login()
        session.sees("", "8 of 8 clean")
        self.nacre("osd", "set", "norebalance")
        self.nacre("osd", "drain", "3")
        session.sees("", "Data movement 0% done")
        session.sees("", "PGs left, norebalance is set")
        self.nacre("osd", "unset", "norebalance")
        wait_for("the moves", lambda: "Data movement" not in text_of(session.request("").page))
