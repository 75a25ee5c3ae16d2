"""A gateway as its operator sees it: TLS, ports, proxies, the health route and the access log."""
import base64
import http.client
import json
import os
import shutil
import signal
import ssl
import subprocess
from pathlib import Path
from typing import Any

from gateway import (
    MIB, NACRE, TIMEOUT_S, Gateway, Served, fails, has_health_check, policy, refusal, serve,
    wait_for)

HEALTH = "/_nacre/health"


def make_certificate(name: str) -> str:
    """Writes NAME.crt and NAME.key, and returns the certificate."""
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
         "-nodes", "-days", "90", "-subj", f"/CN={name}", "-addext", "subjectAltName=IP:127.0.0.1",
         "-keyout", f"{name}.key", "-out", f"{name}.crt"], check=True, capture_output=True)
    return Path(f"{name}.crt").read_text()


def certificate_of(gateway: Gateway) -> str:
    host, port = gateway.address.split(":")
    return ssl.get_server_certificate((host, int(port)), timeout=TIMEOUT_S)


def lines(path: str) -> list[dict[str, Any]]:
    """The complete lines of an access log."""
    return [json.loads(line) for line in Path(path).read_bytes().split(b"\n")[:-1]]


class Serving(Served):
    def test_default_links_and_forms_of_boto3_work(self) -> None:
        where = {"Bucket": self.bucket, "Key": "a b+ü"}
        upload = self.s3.generate_presigned_url("put_object", {**where, "Metadata": {"a": "1"}})
        self.assertIn("AWSAccessKeyId", upload)
        self.assertEqual(self.gateway.send("PUT", upload, b"linked"), (200, b""))
        self.assertEqual(self.s3.head_object(**where)["Metadata"], {"a": "1"})
        link = self.s3.generate_presigned_url("get_object", where)
        self.assertEqual(self.gateway.send("GET", link), (200, b"linked"))
        expired = self.s3.generate_presigned_url("get_object", where, ExpiresIn=-10)
        for method, url in [("GET", expired), ("DELETE", link), ("GET", link + "&acl"),
                            ("PUT", upload + "&retention"), ("PUT", upload + "&x-amz-acl=private")]:
            self.assertEqual(self.gateway.send(method, url)[0], 403, url)
        form = self.s3.generate_presigned_post(self.bucket, "form")
        self.assertEqual(self.gateway.post(form, b"posted"), (204, b""))
        self.assertEqual(self.get("form"), b"posted")
        old = self.gateway.client(self.key, signature_version="s3")
        self.assertEqual(refusal(old.list_buckets), "AccessDenied")

    def test_a_form_may_be_larger_than_the_memory_for_bodies(self) -> None:
        content = os.urandom(65 * MIB + 1)
        with serve("--body-memory", "32M") as gateway:
            s3 = gateway.client(self.key, signature_version="s3v4")
            form = s3.generate_presigned_post(self.bucket, "large")
            self.assertEqual(gateway.post(form, content), (204, b""))
        self.assertTrue(self.get("large") == content)

    def test_policies_can_require_tls_also_behind_a_trusted_proxy(self) -> None:
        self.put("k", ACL="public-read")
        self.ask("put_bucket_policy", Policy=policy({
            "Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "*",
            "Condition": {"Bool": {"aws:SecureTransport": "false"}}}))
        path, forwarded = f"/{self.bucket}/k", {"X-Forwarded-Proto": "https"}
        self.assertEqual(self.gateway.send("GET", path, headers=forwarded)[0], 403)
        with serve("--trusted-proxy", "127.0.0.1") as proxied:
            self.assertEqual(proxied.send("GET", path)[0], 403)
            self.assertEqual(proxied.send("GET", path, headers=forwarded), (200, b"x"))
        with serve("--tls") as secure:
            self.assertEqual(secure.send("GET", path), (200, b"x"))
            plain = http.client.HTTPConnection(secure.address, timeout=TIMEOUT_S)
            plain.request("GET", path)
            self.assertIn(b"use an https:// endpoint", plain.getresponse().read())

    def test_a_certificate_is_reloaded_unless_it_is_broken(self) -> None:
        first, second = make_certificate("first"), make_certificate("second")
        Path("both.crt").write_text(first + second)
        self.assertIn("does not belong", fails(
            "s3", "serve", "--listen", "127.0.0.1:0", "--tls-cert", "first.crt",
            "--tls-key", "second.key"))
        with serve("--tls-cert", "first.crt", "--tls-key", "first.key",
                   trusted="both.crt") as gateway:
            s3 = gateway.client(self.key)
            s3.put_object(Bucket=self.bucket, Key="k", Body=b"x")
            self.assertFalse(has_health_check("S3_CERTIFICATE"))
            shutil.copy("second.crt", "first.crt")
            wait_for("the warning", lambda: has_health_check("S3_CERTIFICATE"))
            self.assertEqual(certificate_of(gateway), first)
            self.assertEqual(gateway.send("GET", "/")[0], 200)
            shutil.copy("second.key", "first.key")
            wait_for("the new certificate", lambda: certificate_of(gateway) == second)
            # The warning ends after 10 s, just when the gateway closes an idle connection.
            self.assertEqual(s3.get_object(Bucket=self.bucket, Key="k")["Body"].read(), b"x")
            wait_for("the end of the warning", lambda: not has_health_check("S3_CERTIFICATE"))

    def test_a_valid_certificate_is_not_replaced_by_an_expired_one(self) -> None:
        valid = make_certificate("valid")
        with serve("--tls-cert", "valid.crt", "--tls-key", "valid.key") as gateway:
            Path("index").touch()
            Path("ca.cnf").write_text(
                "[ca]\ndefault_ca=own\n[own]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\n"
                "serial=serial\ndefault_md=sha256\npolicy=any\nx509_extensions=leaf\n"
                "[any]\ncommonName=supplied\n[leaf]\nbasicConstraints=CA:false\n")
            subprocess.run(
                "openssl req -new -key valid.key -subj /CN=old -out old.csr && openssl ca -batch"
                " -config ca.cnf -selfsign -keyfile valid.key -in old.csr -notext -out old.crt"
                " -startdate 200101000000Z -enddate 200102000000Z && mv old.crt valid.crt",
                shell=True, check=True, capture_output=True)
            wait_for("the warning", lambda: "is valid only from" in gateway.log.read_text())
            self.assertEqual(certificate_of(gateway), valid)
        wait_for("the end of the warning", lambda: not has_health_check("S3_CERTIFICATE"))

    def test_a_port_is_shared_only_on_request(self) -> None:
        error = fails("s3", "serve", "--pool", "other", "--listen", self.gateway.address)
        self.assertIn("address in use", error)
        with serve("--reuse-port", listen=self.gateway.address) as second:
            self.assertEqual(second.address, self.gateway.address)

    def test_a_gateway_stops_while_its_workers_are_still_starting(self) -> None:
        command = [NACRE, "s3", "serve", "--listen", "127.0.0.1:0", "--workers", "8"]
        with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
            try:
                next(line for line in process.stderr if "serving" in line)
                process.terminate()
                self.assertEqual(process.wait(TIMEOUT_S), 0)
            finally:
                process.kill()

    def test_the_health_route_follows_the_cluster(self) -> None:
        def wait_for_status(status: int) -> None:
            wait_for(f"status {status}", lambda: self.gateway.send("GET", HEALTH)[0] == status)

        wait_for_status(200)
        files = (Path(os.environ["NACRE_CLUSTER"]).parent / "pids").glob("osd.*")
        osds = [int(file.read_text()) for file in files]
        try:
            for pid in osds:
                os.kill(pid, signal.SIGSTOP)
            wait_for_status(503)
        finally:
            for pid in osds:
                os.kill(pid, signal.SIGCONT)
        wait_for_status(200)

    def test_the_access_log_has_one_line_for_each_request_and_no_secrets(self) -> None:
        odd, customer_key = 'a"\\\n\r\x1b[2J\u2028ü', "c2VjcmV0" * 4
        where = {"Bucket": self.bucket, "Key": odd}
        with serve("--access-log", "access.log", "--tls") as gateway:
            s3 = gateway.client(self.key, signature_version="s3v4")
            stored = s3.put_object(**where, Body=b"12345")
            link = s3.generate_presigned_url("get_object", where)
            gateway.send("GET", link)
            gateway.send("GET", f"/{self.bucket}/k", headers={"User-Agent": '"}\xff'})
            gateway.send("GET", HEALTH)
            s3.put_object(**where, SSECustomerAlgorithm="AES256", SSECustomerKey=customer_key)
            wait_for("four lines", lambda: len(lines("access.log")) >= 4)
            os.rename("access.log", "rotated.log")
            s3.delete_object(**where)
        fields = ("operation", "account", "key", "status", "error", "received_bytes")
        logged = lines("rotated.log")
        self.assertCountEqual([tuple(line[name] for name in fields) for line in logged], [
            ("PutObject", self.user, odd, 200, None, 5),
            ("GetObject", self.user, odd, 200, None, 0),
            ("GetObject", None, "k", 403, "AccessDenied", 0),
            ("PutObject", self.user, odd, 200, None, 0)])
        self.assertIn(
            stored["ResponseMetadata"]["RequestId"], [line["request_id"] for line in logged])
        self.assertEqual([line["operation"] for line in lines("access.log")], ["DeleteObject"])
        text = Path("rotated.log").read_text() + gateway.log.read_text()
        signature = link.split("X-Amz-Signature=")[1][:64]
        for secret in (self.key["secret_key"], signature, customer_key,
                       base64.b64encode(customer_key.encode()).decode()):
            self.assertNotIn(secret, text)
