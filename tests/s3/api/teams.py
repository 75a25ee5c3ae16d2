"""IAM's users, groups and roles, web identities, and a bucket's change of owner."""
import time
from concurrent.futures import ThreadPoolExecutor

from botocore.exceptions import ClientError

from gateway import Served, fails, nacre, new_account, policy, refusal, serve, unique, wait_for
from issuer import Issuer

FULL = "arn:aws:iam::aws:policy/AmazonS3FullAccess"
DENIED = "AccessDenied"


def allow(action, resource="*", **more):
    return {"Effect": "Allow", "Action": action, "Resource": resource} | more


def trust(principal, action="sts:AssumeRole", **more):
    return {"Effect": "Allow", "Action": action, "Principal": principal} | more


def key_of(reply):
    made = reply.get("AccessKey") or reply["Credentials"]
    return dict(access_key=made["AccessKeyId"], secret_key=made["SecretAccessKey"],
                token=made.get("SessionToken"))


class Teams(Served):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.second = cls.enterClassContext(serve())

    def setUp(self):
        super().setUp()
        self.iam, self.arn = self.gateway.client(self.key, "iam"), f"arn:aws:s3:::{self.bucket}"
        self.put("k")

    def member(self, name, *statements, iam=None):
        iam = iam or self.iam
        iam.create_user(UserName=name)
        if statements:
            iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=policy(*statements))
        return key_of(iam.create_access_key(UserName=name))

    def role(self, statement):
        made = self.iam.create_role(RoleName="r", AssumeRolePolicyDocument=policy(statement))
        self.iam.attach_role_policy(RoleName="r", PolicyArn=FULL)
        return dict(RoleArn=made["Role"]["Arn"], RoleSessionName="test")

    def reader(self, key, name="k"):
        """It reads through the other gateway, so it shows a cache that hides a change."""
        client = self.second.client(key)
        return lambda: refusal(client.get_object, Bucket=self.bucket, Key=name)

    def share(self, *statements):
        self.ask("put_bucket_policy", Policy=policy(*statements))

    def test_a_user_has_the_rights_of_its_groups_from_one_request_to_the_next(self):
        key = self.member("bob")
        read, member = self.reader(key), dict(GroupName="staff", UserName="bob")
        self.iam.create_group(GroupName="staff")
        made = self.iam.create_policy(PolicyName="p", PolicyDocument=policy(allow("s3:Get*")))
        arn = dict(PolicyArn=made["Policy"]["Arn"])
        self.iam.attach_group_policy(GroupName="staff", **arn)
        for _ in range(3):
            self.iam.remove_user_from_group(**member)
            self.assertEqual(read(), DENIED)
            self.iam.add_user_to_group(**member)
            self.assertIsNone(read())
        self.assertEqual(refusal(self.iam.delete_policy, **arn), "DeleteConflict")
        text = policy(allow("s3:*"), allow("s3:GetObject", Effect="Deny", Sid="Closed"))
        self.iam.create_policy_version(PolicyDocument=text, SetAsDefault=True, **arn)
        self.assertEqual(read(), DENIED)
        said = nacre("explain", "s3", "GetObject", f"{self.bucket}/k", "--key", key["access_key"])
        self.assertFalse(said["allowed"])
        self.assertIn("statement 2 (Closed) of policy 'p' of group 'staff'", said["reasons"][0])

    def test_nobody_raises_their_own_rights(self):
        guard = {"ArnNotEquals": {"iam:PolicyARN": f"arn:aws:iam::{self.user}:policy/all"}}
        self.iam.create_policy(PolicyName="all", PolicyDocument=policy(allow("*")))
        key = self.member("bob", allow("iam:Attach*", Condition=guard), allow("iam:*AccessKey"))
        bob = self.gateway.client(key, "iam")
        for start in "iam::", f"iam::{self.user}", f"sts::{self.user}":
            arn = f"arn:aws:{start}:policy/all"
            self.assertIsNotNone(refusal(bob.attach_user_policy, UserName="bob", PolicyArn=arn))
        self.assertEqual(refusal(bob.delete_access_key, AccessKeyId=self.key["access_key"]),
                         "NoSuchEntity")
        self.assertEqual(self.reader(key_of(bob.create_access_key()))(), DENIED)
        desk = self.gateway.client(self.member("desk", allow("iam:CreateUser")), "iam")
        self.assertEqual(
            refusal(desk.create_user, UserName="u", Tags=[dict(Key="a", Value="b")]), DENIED
        )
        brief = nacre("s3", "key", "create", self.user, "--expires", "1h")
        self.assertEqual(refusal(self.gateway.client(brief, "iam").create_access_key), DENIED)
        with open("all.json", "w") as file:
            file.write(policy(allow("*")))
        session = key_of(self.gateway.client(self.key, "sts").get_session_token())
        for key in nacre("s3", "key", "create", self.user, "--policy", "all.json"), session:
            self.assertEqual(refusal(self.gateway.client(key, "iam").create_access_key), DENIED)

    def test_another_account_needs_both_sides_and_cannot_pose_as_a_user(self):
        other = new_account()
        iam, name = self.gateway.client(other, "iam"), other["user"]
        bare, bob = self.member("bare", iam=iam), self.member("bob", allow("s3:*"), iam=iam)
        self.assertEqual(self.reader(bob)(), DENIED)
        shared = allow("s3:GetObject", f"{self.arn}/*", Principal={"AWS": name})
        self.share(shared)
        self.assertEqual([self.reader(key)() for key in (other, bob, bare)], [None, None, DENIED])
        named = {"AWS": f"arn:aws:iam::{name}:user/bob"}
        self.share(shared, shared | dict(Effect="Deny", Principal=named))
        self.put("bob"), self.put(name)
        iam.update_user(UserName="bob", NewPath="/moved/")
        self.assertEqual(self.reader(bob)(), DENIED)
        self.share(allow("s3:GetObject", self.arn + "/${aws:username}", Principal="*"))
        self.assertEqual([self.reader(bob, "bob")(), self.reader(other, name)()], [DENIED, None])
        self.assertIsNone(self.reader(self.member(name), name)())
        self.assertEqual(self.reader(other, name)(), DENIED)
        self.share(
            shared, shared | dict(Effect="Deny", Condition={"StringEquals": {"aws:username": name}})
        )
        self.assertEqual(self.reader(other)(), DENIED)

    def test_a_grant_follows_its_user_and_does_not_pass_to_a_namesake(self):
        read, arn = self.reader(self.member("bob")), f"arn:aws:iam::{self.user}:user/bob"
        self.share(allow("s3:GetObject", f"{self.arn}/*", Principal={"AWS": arn}))
        role = self.role(trust({"AWS": arn}))
        self.iam.update_user(UserName="bob", NewUserName="rob")
        namesake = self.member("bob")
        self.assertEqual([read(), self.reader(namesake)()], [None, DENIED])
        self.assertEqual(refusal(self.gateway.client(namesake, "sts").assume_role, **role), DENIED)
        self.assertIn("user/rob", self.ask("get_bucket_policy")["Policy"])
        key, = self.iam.list_access_keys(UserName="rob")["AccessKeyMetadata"]
        self.iam.delete_access_key(UserName="rob", AccessKeyId=key["AccessKeyId"])
        self.iam.delete_user(UserName="rob")
        self.assertIn('"AIDA', self.ask("get_bucket_policy")["Policy"])
        self.assertIn(
            "'AIDA", str(self.iam.get_role(RoleName="r")["Role"]["AssumeRolePolicyDocument"])
        )

    def test_keys_have_labels_expiry_and_a_last_use(self):
        key = nacre("s3", "key", "create", self.user, "--label", "<ci>", "--expires", "1h")
        read, named = self.reader(key), dict(AccessKeyId=key["access_key"])
        self.assertIsNone(read())
        wait_for("its use", lambda: any(one["label"] == "<ci>" and one["last_used_ms"]
                                        for one in nacre("s3", "key", "ls", self.user)))
        for status, code in ("Inactive", "InvalidAccessKeyId"), ("Active", None):
            self.iam.update_access_key(Status=status, **named)
            self.assertEqual(read(), code)
        for is_active, code in ("false", "InvalidAccessKeyId"), ("true", None):
            nacre("s3", "key", "set", key["access_key"], "--active", is_active)
            self.assertEqual(read(), code)
        nacre("s3", "key", "set", key["access_key"], "--expires", "0s")
        self.assertEqual(read(), "InvalidAccessKeyId")
        self.iam.delete_access_key(**named)
        self.assertEqual(len(nacre("s3", "key", "ls", self.user)), 1)

    def test_a_role_is_assumed_as_its_trust_policy_says(self):
        other = new_account()
        guard = {"StringEquals": {"sts:ExternalId": "word"}}
        role = self.role(trust({"AWS": other["user"]}, Condition=guard))
        assume = self.gateway.client(other, "sts").assume_role
        self.assertEqual(refusal(assume, **role), DENIED)
        role["ExternalId"] = "word"
        self.assertEqual(refusal(assume, Tags=[dict(Key="a", Value="b")], **role), DENIED)
        own = self.gateway.client(self.key, "sts").assume_role
        for typo in role["RoleArn"] + "x", role["RoleArn"].replace("::", ":"):
            self.assertEqual(refusal(own, **role | dict(RoleArn=typo)), DENIED)
        narrow = policy(allow("s3:PutObject"), allow("kms:Decrypt", "arn:aws:kms:*:*:key/*"))
        self.assertEqual(self.reader(key_of(assume(Policy=narrow, **role)))(), DENIED)
        wide = policy(allow("s3:Get*"))
        made = self.iam.create_policy(PolicyName="p", PolicyDocument=wide)["Policy"]
        read = self.reader(key_of(assume(PolicyArns=[{"arn": made["Arn"]}], **role)))
        self.assertIsNone(read())
        self.iam.create_policy_version(
            PolicyArn=made["Arn"], PolicyDocument=narrow, SetAsDefault=True
        )
        self.assertEqual(read(), DENIED)
        read = self.reader(key_of(assume(**role)))
        self.assertIsNone(read())
        nacre("s3", "key", "rm", other["access_key"])
        self.assertEqual(read(), "InvalidAccessKeyId")

    def test_only_a_good_token_of_an_approved_issuer_gets_a_role(self):
        url, action = "https://cluster.test", "sts:AssumeRoleWithWebIdentity"
        issuer = Issuer(url, "good")
        provider = dict(Url=url, ClientIDList=["s3"], ThumbprintList=[])
        create = self.iam.create_open_id_connect_provider
        self.assertEqual(refusal(create, **provider), "InvalidInput")
        self.assertIn("no RSA", fails("s3", "issuer", "add", url, "--jwks-file", self.empty()))
        nacre("s3", "issuer", "add", url, "--jwks-file", issuer.jwks, "--client-id", "s3")
        role = self.role(
            trust(
                {"Federated": create(**provider)["OpenIDConnectProviderArn"]},
                action,
                Condition={"StringEquals": {"cluster.test:sub": "app"}},
            )
        )
        assume = self.gateway.client(self.key, "sts").assume_role_with_web_identity
        for token, reason in [
            (issuer.token(exp=int(time.time()) - 60), "has expired"),
            (issuer.token(exp=None), "exp"),
            (issuer.token(nbf=int(time.time()) + 600), "not valid yet"),
            (issuer.token("none"), "not a JWT that is signed"),
            (issuer.token("HS256"), "not a JWT that is signed"),
            (Issuer(url, "forged").token(), "not signed by a key"),
            (issuer.token(iss="https://other.test"), "does not list"),
            (issuer.token(aud="mail"), "another audience"),
            (issuer.token(sub="other"), "trust policy"),
        ]:
            self.assertRaisesRegex(ClientError, reason, assume, WebIdentityToken=token, **role)
        read = self.reader(key_of(assume(WebIdentityToken=issuer.token(aud=["x", "s3"]), **role)))
        self.assertIsNone(read())
        outside = dict(Effect="Deny", Condition={"StringLike": {"JWT:Email": "*@outside.test"}})
        self.iam.put_role_policy(
            RoleName="r", PolicyName="p", PolicyDocument=policy(allow("*") | outside)
        )
        token = issuer.token(email="unverified@outside.test")
        self.assertEqual(self.reader(key_of(assume(WebIdentityToken=token, **role)))(), DENIED)
        [trusted] = self.iam.get_role(RoleName="r")["Role"]["AssumeRolePolicyDocument"]["Statement"]
        self.iam.update_assume_role_policy(
            RoleName="r", PolicyDocument=policy(trusted, trusted | outside)
        )
        self.assertEqual(refusal(assume, WebIdentityToken=token, **role), DENIED)
        inside = {"ForAllValues:StringLike": {"cluster.test:email": "*@inside.test"}}
        self.iam.update_assume_role_policy(
            RoleName="r", PolicyDocument=policy(trusted | dict(Condition=inside))
        )
        self.assertEqual(refusal(assume, WebIdentityToken=token, **role), DENIED)
        self.iam.remove_client_id_from_open_id_connect_provider(
            OpenIDConnectProviderArn=trusted["Principal"]["Federated"], ClientID="s3")
        self.assertEqual(
            refusal(assume, WebIdentityToken=issuer.token(), **role), "InvalidIdentityToken"
        )
        nacre("s3", "issuer", "rm", url)
        self.assertEqual(read(), "InvalidAccessKeyId")

    def empty(self):
        with open("empty.jwks", "w") as file:
            file.write('{"keys": [{"kty": "oct", "k": "c2VjcmV0"}]}')
        return file.name

    def test_a_policy_that_cannot_apply_is_refused(self):
        for statement, reason in [
            (allow("s3:GetObject", self.arn), "does not apply"),
            (allow(["s3:List*", "s3:GetObject"], self.arn, Effect="Deny"), "does not apply"),
            (allow("kms:Decrypt", Effect="Deny"), "invalid action"),
            (
                allow("iam:*", "arn:aws:iam::123456789012:user/a", Effect="Deny"),
                "not in this account",
            ),
            (allow("s3:GetObjekt"), "invalid action"),
            (allow("s3:*", [f"{self.arn}/{n}" for n in range(400)]), "limit is 10240"),
        ]:
            self.assertRaisesRegex(ClientError, reason, self.iam.create_policy, PolicyName="p",
                                   PolicyDocument=policy(statement))
        absent = trust({"AWS": f"arn:aws:iam::{self.user}:user/absent"})
        self.assertRaisesRegex(ClientError, "Invalid principal", self.role, absent)
        self.assertRaisesRegex(ClientError, "not supported", self.iam.create_user, UserName="u",
                               PermissionsBoundary=FULL)
        self.assertEqual(self.iam.list_users()["Users"], [])

    def test_a_bucket_changes_its_owner_with_its_objects_and_its_usage(self):
        heir = new_account()
        self.put("k", ACL="private")
        for user in self.user, self.user, heir["user"]:
            nacre("s3", "quota", "set", "--user", user, "--objects", "2")
        rule = dict(Status="Enabled", Prefix="", Expiration={"Days": 1})
        self.ask("put_bucket_lifecycle_configuration", LifecycleConfiguration={"Rules": [rule]})
        self.ask("put_bucket_acl", ACL="public-read")
        chown = "s3", "bucket", "chown", self.bucket, heir["user"]
        self.assertIn("an ACL for others and lifecycle rules", fails(*chown))
        nacre(*chown, "--keep-settings")
        self.assertEqual([self.reader(self.key)(), self.reader(heir)()], [DENIED, None])
        self.s3 = self.gateway.client(heir)
        self.assertEqual(self.ask("list_objects")["Contents"][0]["Owner"]["ID"], heir["user"])
        self.put("second")
        self.refused("QuotaExceeded", "put_object", Key="third")
        nacre("s3", "user", "set", heir["user"], "--max-buckets", "1")
        self.assertEqual(refusal(self.s3.create_bucket, Bucket=unique("more")), "TooManyBuckets")
        nacre("s3", "user", "set", heir["user"], "--max-buckets", "2")
        with ThreadPoolExecutor(8) as threads:
            list(
                threads.map(
                    lambda n: refusal(self.s3.create_bucket, Bucket=unique("more")), range(8)
                )
            )
        self.assertLessEqual(len(self.s3.list_buckets()["Buckets"]), 2)
