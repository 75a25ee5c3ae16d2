#!/usr/bin/python3
"""Writes and reads objects without retries until the file `stop` exists, then verifies them all."""
import json
import random
import sys
import time
from pathlib import Path

import boto3
from botocore.config import Config

account = json.loads(Path("account.json").read_text())
s3 = boto3.client(
    "s3", endpoint_url=sys.argv[1], aws_access_key_id=account["access_key"],
    aws_secret_access_key=account["secret_key"], region_name="us-east-1",
    config=Config(retries={"total_max_attempts": 1}, read_timeout=120))


def content(number):
    return random.Random(number).randbytes([100, 9000, 20_000, 300_000][number % 4])


def verify(number):
    assert s3.get_object(Bucket="load", Key=str(number))["Body"].read() == content(number), number


s3.create_bucket(Bucket="load")
count = 0
while not Path("stop").exists():
    s3.put_object(Bucket="load", Key=str(count), Body=content(count))
    count += 1
    verify(random.randrange(count))
    Path("progress").touch()
    time.sleep(0.2)
pages = s3.get_paginator("list_objects_v2").paginate(Bucket="load")
assert sorted(int(one["Key"]) for page in pages for one in page["Contents"]) == list(range(count))
for each in range(count):
    verify(each)
print(count, "objects")
