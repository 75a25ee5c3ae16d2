"""A Prometheus server on loopback, and queries to it."""

import json
from http.client import HTTPConnection
from urllib.parse import urlencode

from cluster import wait


class Prometheus:
    def __init__(self, cluster, config):
        cluster.start("prometheus", "prometheus", f"--config.file={config}",
                      "--storage.tsdb.path=tsdb", "--web.listen-address=127.0.0.1:0")
        self.address = cluster.logged("prometheus", r'"Listening on" address=(\S+)\n')[1]

    def query(self, expression):
        """Returns the labels and the value of each series."""
        connection = HTTPConnection(self.address, timeout=60)
        connection.request("GET", "/api/v1/query?" + urlencode({"query": expression}))
        response = connection.getresponse()
        body = response.read()
        connection.close()
        assert response.status == 200, f"{expression}: {body}"
        result = json.loads(body)["data"]["result"]
        return [(series["metric"], float(series["value"][1])) for series in result]

    def expect(self, expression, *values):
        """Waits until the expression has exactly these values, and returns their labels."""
        found = []

        def matches():
            found[:] = self.query(expression)
            assert sorted(value for _, value in found) == sorted(values), found
            return True

        wait(f"{expression} to be {values}", matches)
        return [labels for labels, _ in found]

    def expect_alert(self, name, labels=""):
        self.expect(f'ALERTS{{alertname="{name}", alertstate="firing", {labels}}}', 1)
