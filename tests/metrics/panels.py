"""Runs the queries of Grafana dashboards: those of their panels and of their variables."""

import json
import math
import re

# What a user would select. The node exporter is scraped as the host of osd.0.
VARIABLES = {
    "job": "nacre", "__rate_interval": "1m", "topk": "15", "osd": "osd.0", "pool": "rbd",
    "pool_name": "rbd", "image": "disk", "ceph_hosts": "dev-0",
}
# "OSD Size Summary" has one query for each size class, and the test's OSDs are all in the first.
LARGER_OSDS = re.compile(r"count\(ceph_osd_stat_bytes\{.*\} >= \d")


def queries(dashboard):
    for variable in dashboard.get("templating", {}).get("list", []):
        if found := re.fullmatch(r"label_values\((.*), \w+\)", variable["query"]):
            yield f"variable {variable['name']}", found[1]
    for panel in dashboard.get("panels", []):
        yield from queries(panel)
        for target in panel.get("targets", []):
            if target.get("expr") and not LARGER_OSDS.match(target["expr"]):
                yield panel["title"], target["expr"]


def check(prometheus, files, fsid, page):
    """Each query must return a number, unless `page` lists it. Returns a summary."""
    listed = dict(re.findall(r"^\| `([a-z-]+)` \| [^|]+ \| `(\w+)` \| [^|]+ \|$", page, re.M))
    variables, empty, with_data, excused = {**VARIABLES, "cluster": fsid}, [], 0, 0
    for file in files:
        for title, text in queries(json.loads(file.read_text())):
            query = re.sub(r"\$([a-z_]+)", lambda name: variables.get(name[1], ".*"), text)
            if file.stem in listed and listed[file.stem] in query:
                excused += 1
            elif any(not math.isnan(value) for _, value in prometheus.query(query)):
                with_data += 1
            else:
                empty.append(f"{file.name}: {title}: {query}")
    assert with_data and not empty, "no data:\n" + "\n".join(empty)
    return f"{len(files)} dashboards: {with_data} queries return data, {excused} are listed"
