"""The files and buckets of the fire drill: `data.py FUNCTION ARGUMENT...`."""

import datetime
import hashlib
import itertools
import json
import os
import random
import stat
import struct
import sys

MIB = 1 << 20
CUSTOMER = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}


def put(path, content, offset=0):
    file = os.open(path, os.O_WRONLY | os.O_CREAT, 0o644)
    os.pwrite(file, content, offset)
    os.close(file)


def create_files(root):
    os.chdir(root)
    for directory in ["site", "a/b/c", "empty", "quota", "gone/below",
                      "pair/limited", "pair/other"]:
        os.makedirs(directory)
    for name in ["site/index.html", "a/b/c/deep", "gone/below/x", "same",
                 b'odd \xff"\\\n', "quota/one", "\u00e9", "setuid"]:
        put(name, random.randbytes(3000))
    put("nothing", b"")
    put("large", random.randbytes(7 * MIB + 5))
    put("shrinks", random.randbytes(5 * MIB))
    put("sparse", b"middle", 9 * MIB)
    os.truncate("sparse", 20 * MIB + 1)
    os.link("a/b/c/deep", "site/linked")
    put("pair/limited/shared", b"its names are under different quotas")
    os.link("pair/limited/shared", "pair/other/shared")
    os.setxattr("pair/limited", "ceph.quota.max_bytes", b"1000000")
    os.symlink("../nowhere", "a/symlink")
    os.mkfifo("fifo")
    os.mknod("device", stat.S_IFCHR | 0o600, os.makedev(1, 3))
    os.chown("setuid", 1234, 5678)
    os.chmod("setuid", 0o6750)
    os.chmod("a", 0o3775)
    os.utime("nothing", ns=(1, -1_234_567_890_123))
    os.setxattr("large", "user.binary", b"\0\xff")
    os.setxattr("quota", "ceph.quota.max_bytes", b"1000000")
    entries = [(1, 7, -1), (2, 5, 1234), (4, 5, -1), (16, 5, -1), (32, 0, -1)]
    acl = b"\2\0\0\0" + b"".join(struct.pack("<HHi", *e) for e in entries)
    os.setxattr("site", "system.posix_acl_default", acl)
    os.setxattr("same", "system.posix_acl_access", acl)


def change_files(root):
    os.chdir(root)
    before = os.stat("same")
    put("same", b"neither its size nor its time shows this")
    os.utime("same", ns=(before.st_atime_ns, before.st_mtime_ns))
    put("large", b"changed", 5 * MIB + 7)
    put("site/linked", b"through its other name")
    put("quota/one", b"only its content")
    os.truncate("shrinks", 4 * MIB - 100)
    os.truncate("shrinks", 5 * MIB)
    os.rename("a/b", "moved")
    os.remove("gone/below/x")
    os.removedirs("gone/below")
    put("gone", b"now a file")
    os.setxattr("empty", "user.new", b"1")


def describe_files(root):
    os.chdir(root)
    paths = [b"."] + [os.path.join(top, name)
                      for top, folders, files in os.walk(b".")
                      for name in folders + files]
    for path in sorted(paths):
        it = os.lstat(path)
        row = [path, oct(it.st_mode), it.st_uid, it.st_gid, it.st_mtime_ns]
        if stat.S_ISLNK(it.st_mode):
            row.append(os.readlink(path))
        else:
            row += sorted((name, os.getxattr(path, name))
                          for name in os.listxattr(path))
        if stat.S_ISREG(it.st_mode):
            with open(path, "rb") as file:
                row += [it.st_nlink, hashlib.md5(file.read()).hexdigest()]
        print(*row, it.st_rdev)


def connect(url):
    import boto3
    with open("alice.json") as file:
        key = json.load(file)
    return boto3.client(
        "s3", endpoint_url=url, region_name="us-east-1",
        aws_access_key_id=key["access_key"],
        aws_secret_access_key=key["secret_key"])


def create_buckets(url):
    s3, photos = connect(url), {"Bucket": "photos"}
    s3.create_bucket(Bucket="busy")
    s3.create_bucket(**photos, ObjectLockEnabledForBucket=True)
    s3.put_bucket_policy(**photos, Policy=json.dumps({"Statement": [{
        "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject",
        "Resource": "arn:aws:s3:::photos/2026/*"}]}))
    for key in ["2026/cat.jpg", "twice", "twice", "twice/below", "a//b", "c/"]:
        s3.put_object(**photos, Key=key, Body=key, Metadata={"of": "alice"})
    locked = {"ObjectLockMode": "COMPLIANCE",
              "ObjectLockRetainUntilDate": datetime.datetime(2100, 1, 1)}
    kms = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "main"}
    for key, options in [("sse-c", CUSTOMER), ("kms", kms), ("lock", locked)]:
        s3.put_object(**photos, Key=key, Body=key * 50_000, **options)
    upload = {**photos, "Key": "parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    parts = [{"PartNumber": number, "ETag": s3.upload_part(
        **upload, PartNumber=number, Body=random.randbytes(size))["ETag"]}
        for number, size in [(1, 5 * MIB + 1), (2, 100)]]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})


def change_buckets(url):
    s3 = connect(url)
    s3.delete_object(Bucket="photos", Key="a//b")
    s3.put_object(Bucket="photos", Key="twice", Body="a third time")
    s3.put_object_tagging(Bucket="photos", Key="parts",
                          Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})


def describe_buckets(url):
    s3 = connect(url)
    print(s3.get_bucket_policy(Bucket="photos")["Policy"])
    listing = s3.list_object_versions(Bucket="photos")
    print(listing["DeleteMarkers"])
    for one in listing["Versions"]:
        got = s3.get_object(
            Bucket="photos", Key=one["Key"], VersionId=one["VersionId"],
            **(CUSTOMER if one["Key"] == "sse-c" else {}))
        del got["ResponseMetadata"]
        print(one, hashlib.md5(got.pop("Body").read()).hexdigest(), got)


def load(url, root):
    s3 = connect(url)
    for count in itertools.count(1):
        content = b"%08d" % count
        s3.put_object(Bucket="busy", Key="hot", Body=content * 4000,
                      Tagging="kind=log")
        put(root + "/first", content)
        put(root + "/second", content)


def check_load(url, root):
    hot = connect(url).get_object(Bucket="busy", Key="hot")["Body"].read()
    assert hot == b"%08d" % int(hot[:8]) * 4000
    with open(root + "/first") as first, open(root + "/second") as second:
        assert int(first.read()) - int(second.read()) in (0, 1)


def expire(url, year):
    s3 = connect(url)
    s3.delete_object(Bucket="busy", Key="hot")
    rules = [{"ID": name, "Status": "Enabled",
              "Filter": {"Tag": {"Key": "kind", "Value": kind}},
              "Expiration": {"Date": datetime.datetime(int(at), 1, 1)}}
             for name, kind, at in [("x", "x", 2020), ("old", "log", year)]]
    s3.put_bucket_lifecycle_configuration(
        Bucket="busy", LifecycleConfiguration={"Rules": rules})


globals()[sys.argv[1]](*sys.argv[2:])
