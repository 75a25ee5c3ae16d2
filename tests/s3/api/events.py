"""Event notifications. NACRE_RECEIVER_AWAY_S makes the receiver's absence longer."""
import json
import os
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import unquote_plus

import harness
from gateway import (NACRE, Served, has_health_check, nacre, new_account, output, serve, unique,
                     wait_for)
from keys import CLUSTER, is_on_disks

ALL = ["s3:ObjectCreated:*", "s3:ObjectRemoved:*", "s3:ObjectTagging:*"]


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        body, own = self.rfile.read(int(self.headers["Content-Length"])), self.server
        if own.is_away or self.headers["Authorization"] != f"Bearer {own.token}":
            return
        time.sleep(6 * (b"slow" in body))
        if b"poison" not in body:
            own.records += json.loads(body)["Records"]
        self.send_response_only(404 if b"poison" in body else 204)
        self.end_headers()


class Receiver(ThreadingHTTPServer):
    request_queue_size = 64

    def __init__(self, user):
        super().__init__(("127.0.0.1", 0), Handler)
        self.records, self.is_away, self.token = [], False, unique("token")
        threading.Thread(target=self.serve_forever, daemon=True).start()
        Path("token").write_text(self.token + "\n")
        self.name, url = unique("hook"), f"http://127.0.0.1:{self.server_port}/"
        self.add = partial(nacre, "s3", "webhook", "add", self.name, url, "--user", user,
                           "--token-file", "token")
        self.rule = dict(QueueArn=self.add()["arn"], Events=ALL)

    def events(self):
        """In the order of their first arrival."""
        objects = [(one["s3"]["object"], one["eventName"]) for one in self.records]
        return list({(of["key"], of["sequencer"]): (unquote_plus(of["key"]), name.split(":")[1])
                     for of, name in objects}.values())


def rules(*queues):
    return dict(NotificationConfiguration={"QueueConfigurations": queues})


class Events(Served):
    def test_each_change_arrives_in_order_even_if_another_receiver_or_event_fails(self):
        one, late, key = Receiver(self.user), Receiver(self.user), "z a+ü.txt"
        late.is_away = True
        late.rule["Filter"] = {"Key": {"FilterRules": [dict(Name="suffix", Value=".jpg")]}}
        self.ask("put_bucket_notification_configuration", **rules(one.rule, late.rule))
        self.put("poison"), self.put(key, b"abc")
        self.gateway.post(self.s3.generate_presigned_post(self.bucket, key), b"form")
        self.ask("copy_object", Key=key, CopySource=f"{self.bucket}/poison")
        upload = self.begin(key)
        self.ask("upload_part", PartNumber=1, Body=b"x", **upload)
        self.complete(upload)
        self.ask("put_object_tagging", Key=key, Tagging={"TagSet": [dict(Key="a", Value="b")]})
        self.put("a.jpg")
        self.ask("delete_objects", Delete={"Objects": [{"Key": key} for key in self.keys()]})
        self.ask("put_bucket_notification_configuration", **rules(one.rule))
        self.ask("delete_bucket")
        nacre("s3", "gc", "--now")
        wait_for("the events", lambda: len(one.events()) == 8)
        self.assertEqual([name for of, name in one.events() if of == key],
                         ["Put", "Post", "Copy", "CompleteMultipartUpload", "Put", "Delete"])
        late.is_away = False
        wait_for("the rest", lambda: late.events() == [("a.jpg", "Put"), ("a.jpg", "Delete")])
        self.assertFalse(is_on_disks(one.token))
        nacre("s3", "webhook", "rm", one.name)

    def test_a_waiting_event_keeps_the_rules_and_the_owner_of_its_time(self):
        heir = new_account()
        first, second, third = (Receiver(user) for user in (self.user, self.user, heir["user"]))
        first.is_away = second.is_away = True
        for name, receiver in ("a", first), ("b", second), ("c", first):
            self.ask("put_bucket_notification_configuration", **rules(receiver.rule))
            self.put(name)
        nacre("s3", "bucket", "chown", self.bucket, heir["user"])
        self.s3 = self.gateway.client(heir)
        self.put("unwanted")
        self.ask("put_bucket_notification_configuration", **rules(third.rule))
        self.put("d")
        wait_for("the new owner's event", third.events)
        first.is_away = second.is_away = False
        wait_for("the others", lambda: len(first.events() + second.events()) == 3)
        self.assertEqual([sorted(dict(one.events())) for one in (first, second, third)],
                         [["a", "c"], ["b"], ["d"]])

    def test_a_webhook_that_is_added_again_gets_the_next_event(self):
        receiver = Receiver(self.user)
        self.ask("put_bucket_notification_configuration", **rules(receiver.rule))
        nacre("s3", "webhook", "rm", receiver.name)
        time.sleep(3)
        receiver.add()
        self.put("k")
        wait_for("its event", receiver.events)

    def test_a_slow_receiver_gets_the_next_event(self):
        receiver = Receiver(self.user)
        self.ask("put_bucket_notification_configuration", **rules(receiver.rule))
        self.put("slow"), self.ask("delete_object", Key="slow")
        wait_for("both events", lambda: len(receiver.events()) == 2)

    def test_only_an_administrator_chooses_destinations(self):
        own, foreign = Receiver(self.user).rule, Receiver(new_account()["user"]).rule
        for queues in ([foreign], [own | dict(QueueArn="http://127.0.0.1:1/")], [own] * 100,
                       [own, own | dict(
                           Filter={"Key": {"FilterRules": [dict(Name="prefix", Value="a")]}})],
                       [own | dict(Events=["s3:ObjectAccessed:*"])]):
            self.refused(
                "InvalidArgument", "put_bucket_notification_configuration", **rules(*queues)
            )
        for queues in [own], []:
            self.ask("put_bucket_notification_configuration", **rules(*queues))
            stored = self.ask("get_bucket_notification_configuration")
            self.assertEqual(stored.get("QueueConfigurations", []), queues)


class Kills(unittest.TestCase):
    def test_no_event_is_lost(self):
        key = new_account()
        receiver, names = Receiver(key["user"]), [f"{n:03}" for n in range(700)]
        receiver.is_away = True
        with serve() as gateway, ThreadPoolExecutor(8) as threads:
            s3 = gateway.client(key)
            s3.create_bucket(Bucket="kills")
            s3.put_bucket_notification_configuration(Bucket="kills", **rules(receiver.rule))
            # So much content splits the index.
            puts = threads.map(
                lambda n: s3.put_object(Bucket="kills", Key=n, Body=bytes(16000)), names
            )
            self.restart("osd.0")
            list(puts)
            wait_for("the warning", lambda: has_health_check("S3_EVENTS_DELAYED"))
            time.sleep(int(os.environ.get("NACRE_RECEIVER_AWAY_S", 0)))
        receiver.is_away = False
        doomed = harness.spawn(Path("doomed.log"), NACRE, "s3", "serve", "--listen", "127.0.0.1:0")
        self.addCleanup(doomed.kill)
        wait_for("the first event", lambda: receiver.records, poll_s=0.005)
        doomed.kill()
        with serve():
            self.restart("osd.1")
            wait_for("all events", lambda: sorted(receiver.events()) == [(n, "Put") for n in names])
            wait_for("health", lambda: not has_health_check("S3_EVENTS_DELAYED"))

    def restart(self, osd):
        for verb in "kill", "start":
            output("dev", verb, osd, "--dir", str(CLUSTER))
