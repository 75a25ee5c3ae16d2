"""See tests/s3/policies. It avoids these ways in which MinIO differs from AWS's documentation:

- MinIO applies a bucket's policy only to unsigned requests, and has no NotResource. Only the
  policies of its users and groups can have NotAction.
- It has no ACLs, and so no objects of other owners.
- It takes BUCKET/* to include the bucket, so a statement here is about buckets or about objects.
"""
import collections
import http.client
import json
import random
import subprocess
import sys
from pathlib import Path

import boto3
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

ARN = "arn:aws:s3:::data"
KEYS = ["a", "ab", "A", "bob/x", "eve/x", "logs/1.txt", "logs/22.txt", "logs/old/1.bin"]
PATTERNS = ["*", "*", "*", "a", "a*", "a?", "logs/*", "logs/?.txt", "*.txt", "*/x", "l*/*/1.*"]
ACTIONS = ["s3:GetObject", "s3:PutObject", "s3:DeleteObject", "s3:GetObjectTagging"]
CONDITIONS = [
    (["IpAddress", "NotIpAddress"], "aws:SourceIp", ["127.0.0.0/8", "10.0.0.0/8", "127.0.0.2/32"]),
    (["StringEquals", "StringNotEquals", "StringLike", "StringNotLike", "StringEqualsIgnoreCase",
      "ForAnyValue:StringEquals"], "aws:UserAgent", ["one", "One", "two", "o*", "t?o"]),
    (["Bool"], "aws:SecureTransport", ["true", "false"]),
    (["DateLessThan", "DateGreaterThan"], "aws:CurrentTime",
     ["2001-01-01T00:00:00Z", "2200-01-01T00:00:00Z"]),
]
OF_LISTINGS = [
    (["StringLike", "StringNotLike", "StringEquals"], "s3:prefix", ["a", "logs*", "b?b"]),
    (["NumericLessThan", "NumericGreaterThanEquals", "NumericEquals"], "s3:max-keys", ["5", "10"]),
]


def statement(rng, kind):
    is_of_bucket = kind == "bucket"
    made, kinds = {"Effect": rng.choice(["Allow", "Allow", "Allow", "Deny"])}, CONDITIONS
    if rng.random() < 0.25:
        made.update(Action=["s3:ListBucket"], Resource=[ARN])
        kinds = CONDITIONS + OF_LISTINGS * 2
    else:
        patterns = PATTERNS + ["${aws:username}/*"] * (not is_of_bucket)
        made["Resource"] = sorted({f"{ARN}/{one}" for one in rng.sample(patterns, 2)})
        if rng.random() < 0.15 and kind in ("user", "group"):
            made["NotAction"] = ["s3:ListBucket", rng.choice(ACTIONS)]
        else:
            made["Action"] = rng.sample(ACTIONS + ["s3:GetObject*"], rng.randint(1, 3))
    for operators, key, values in rng.sample(kinds, rng.choice([0, 0, 1, 1, 2])):
        tests = made.setdefault("Condition", {}).setdefault(rng.choice(operators), {})
        tests[key] = rng.sample(values, rng.randint(1, len(values) - 1))
    return made | {"Principal": {"AWS": ["*"]}} if is_of_bucket else made


def policy(rng, kind):
    statements = [statement(rng, kind) for _ in range(rng.randint(2, 4))]
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def request(rng):
    key = rng.choice(KEYS)
    listing = f"?max-keys={rng.choice([1, 5, 10])}&prefix={key.split('/')[0]}"
    kinds = [("GET", f"/{key}"), ("PUT", f"/{key}"), ("GET", listing), ("DELETE", f"/{key}"),
             ("GET", f"/{key}?tagging=")]
    return *rng.choice(kinds), rng.choice(["one", "One", "two"])


def client(port, service, key=(None, None)):
    return boto3.client(service, endpoint_url=f"http://127.0.0.1:{port}",
                        aws_access_key_id=key[0], aws_secret_access_key=key[1])


def mc(words):
    subprocess.run(["mc", "admin", *words.split()], check=True, stdout=subprocess.DEVNULL)


def is_allowed(port, key, method, path, agent):
    request = AWSRequest(method, f"http://127.0.0.1:{port}{path}", {"User-Agent": agent})
    if key:
        S3SigV4Auth(Credentials(*key), "s3", "us-east-1").add_auth(request)
    connection = http.client.HTTPConnection("127.0.0.1", port)
    connection.request(method, path, headers=dict(request.headers))
    status = connection.getresponse().status
    assert status in (200, 204, 403), (port, method, path, status)
    return status != 403


def main(own, seeds):
    iam, ports, counts = client(own, "iam"), (own, own + 1), collections.Counter()
    iam.create_user(UserName="bob"), iam.create_group(GroupName="staff")
    iam.add_user_to_group(UserName="bob", GroupName="staff")
    made = iam.create_access_key(UserName="bob")["AccessKey"]
    users = dict(
        zip(ports, [(made["AccessKeyId"], made["SecretAccessKey"]), ("bob", "not-secret")])
    )
    mc("user add peer bob not-secret"), mc("group add peer staff bob")
    roots, tokens = ({port: client(port, *how(port)) for port in ports}
                     for how in (lambda _: ["s3"], lambda port: ["sts", users[port]]))
    for root in roots.values():
        root.create_bucket(Bucket="data", ObjectOwnership="BucketOwnerEnforced")
        for key in KEYS:
            root.put_object(Bucket="data", Key=key)
    for seed in range(seeds):
        rng, keys = random.Random(seed), {}
        texts = {kind: policy(rng, kind) for kind in ("user", "group", "session", "bucket")}
        iam.put_user_policy(UserName="bob", PolicyName="p", PolicyDocument=texts["user"])
        iam.put_group_policy(GroupName="staff", PolicyName="p", PolicyDocument=texts["group"])
        for kind, name in ("user", "bob"), ("group", "staff"):
            Path("policy.json").write_text(texts[kind])
            mc(f"policy create peer {kind} policy.json")
            if seed == 0:
                mc(f"policy attach peer {kind} --{kind} {name}")
        for port in ports:
            roots[port].put_bucket_policy(Bucket="data", Policy=texts["bucket"])
            made = tokens[port].assume_role(RoleArn="arn:xxx:xxx:xxx:xxxx", RoleSessionName="test",
                                            Policy=texts["session"])["Credentials"]
            session = [made[name] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")]
            keys[port] = dict(bucket=None, user=users[port], session=session)
        for sender, count in ("bucket", 12), ("user", 16), ("session", 12):
            # Deletes come last: the bucket's policy can keep its owner from restoring a key.
            asked = sorted((request(rng) for _ in range(count)), key=lambda it: it[0] == "DELETE")
            for method, path, agent in asked:
                both = [is_allowed(port, keys[port][sender], method, f"/data{path}", agent)
                        for port in ports]
                counts["differ" if both[0] != both[1] else "allowed" if both[0] else "denied"] += 1
                if both[0] != both[1]:
                    print(seed, sender, method, path, agent, both, texts)
            for root in roots.values():
                root.delete_bucket_policy(Bucket="data")
                for path in {path for method, path, _ in asked if method == "DELETE"}:
                    root.put_object(Bucket="data", Key=path[1:])
    print(dict(counts))
    return counts["differ"] > 0


sys.exit(main(*map(int, sys.argv[1:])))
