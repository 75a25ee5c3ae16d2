"""An OpenID issuer whose tokens can have any claims, as Kubernetes' or a broken provider's do."""
import base64
import json
import subprocess
import time
from pathlib import Path


def encoded(data):
    data = data if isinstance(data, bytes) else json.dumps(data).encode()
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def openssl(*words, data=None):
    return subprocess.run(["openssl", *words], input=data, capture_output=True, check=True).stdout


class Issuer:
    """It writes its private key to NAME.key, and its public one to NAME.jwks."""

    def __init__(self, url, name):
        self.url, self.key, self.jwks = url, f"{name}.key", f"{name}.jwks"
        openssl("genrsa", "-out", self.key, "2048")
        modulus = openssl("rsa", "-in", self.key, "-noout", "-modulus").decode().split("=")[1]
        key = dict(kty="RSA", kid="1", e="AQAB", n=encoded(bytes.fromhex(modulus)))
        Path(self.jwks).write_text(json.dumps({"keys": [key]}))

    def token(self, algorithm="RS256", **claims):
        claims = dict(iss=self.url, aud="s3", sub="app", exp=int(time.time()) + 3600) | claims
        text = f"{encoded(dict(alg=algorithm, kid='1'))}.{encoded(claims)}"
        signature = openssl("dgst", "-sha256", "-sign", self.key, data=text.encode())
        return f"{text}.{'' if algorithm == 'none' else encoded(signature)}"
