// The AWS SDK for JavaScript, version 3, with its default settings. See tests/s3/clients.
const assert = require("node:assert/strict");
const fs = require("node:fs");
const { Readable } = require("node:stream");
const { S3, S3Client, GetObjectCommand, PutObjectCommand, paginateListObjectsV2 } = require("@aws-sdk/client-s3");
const { Upload } = require("@aws-sdk/lib-storage");
const { getSignedUrl } = require("@aws-sdk/s3-request-presigner");

const s3 = new S3();
const Bucket = process.env.BUCKET;
const path = (name) => `${process.env.FILES}/${name}`;
const [small, large] = ["small", "large"].map((name) => fs.readFileSync(path(name)));

async function holds(Key, wanted, options = {}) {
  const { Body } = await s3.getObject({ Bucket, Key, ...options });
  assert(Buffer.from(wanted).equals(await Body.transformToByteArray()), `wrong bytes in ${Key}`);
}

async function send(link, options) {
  const response = await fetch(link, options);
  const body = Buffer.from(await response.arrayBuffer());
  assert.equal(response.status, 200, body.toString());
  return body;
}

const steps = {
  async create_bucket() {
    await s3.createBucket({ Bucket });
  },
  async buffers() {
    for (const Body of [small, ""]) {
      await s3.putObject({ Bucket, Key: "buffer", Body });
      await holds("buffer", Body);
    }
  },
  // These are sent in chunks, without Content-Length.
  async file_streams() {
    for (const Key of ["small", "empty", "large"]) {
      await s3.putObject({ Bucket, Key, Body: fs.createReadStream(path(Key)) });
      await holds(Key, fs.readFileSync(path(Key)));
      assert(!(await s3.headObject({ Bucket, Key })).ContentEncoding, "aws-chunked was stored");
    }
  },
  async stream_of_unknown_length() {
    const Body = Readable.from([large.subarray(0, 7_000_000), large.subarray(7_000_000)]);
    const { ETag } = await new Upload({ client: s3, params: { Bucket, Key: "stream", Body } }).done();
    assert.match(ETag, /-4"$/);
    await holds("stream", large);
  },
  async byte_range() {
    await holds("stream", large.subarray(5242870, 5242890), { Range: "bytes=5242870-5242889" });
  },
  async odd_names() {
    const keys = fs.readFileSync(path("names"), "utf8").trimEnd().split("\n").map((name) => `odd/${name}`);
    for (const Key of keys) {
      await s3.putObject({ Bucket, Key, Body: Key });
      await s3.copyObject({ Bucket, Key: "copy", CopySource: `${Bucket}/${encodeURIComponent(Key)}` });
      await holds("copy", Key);
    }
    const listed = [];
    const paging = { client: new S3Client(), pageSize: 3 };
    for await (const page of paginateListObjectsV2(paging, { Bucket, Prefix: "odd/" })) {
      listed.push(...page.Contents.map(({ Key }) => Key));
    }
    assert.deepEqual(listed, keys.sort());
    const { Deleted } = await s3.deleteObjects({ Bucket, Delete: { Objects: keys.map((Key) => ({ Key })) } });
    assert.equal(Deleted.length, keys.length);
  },
  // The link carries the metadata in its query, and the checksum of an empty body.
  async presigned_links() {
    const target = { Bucket, Key: "linked name" };
    const Metadata = { origin: "link" };
    await send(await getSignedUrl(s3, new PutObjectCommand({ ...target, Metadata })), { method: "PUT", body: small });
    assert(small.equals(await send(await getSignedUrl(s3, new GetObjectCommand(target)))), "wrong bytes");
    assert.deepEqual((await s3.headObject(target)).Metadata, Metadata);
  },
  async versions() {
    await s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: "Enabled" } });
    const { VersionId } = await s3.putObject({ Bucket, Key: "versioned", Body: small });
    await s3.putObject({ Bucket, Key: "versioned", Body: "second" });
    await holds("versioned", "second");
    await holds("versioned", small, { VersionId });
  },
};

async function main() {
  let status = 0;
  for (const [name, step] of Object.entries(steps)) {
    try {
      await step();
      console.log(`ok ${name}`);
    } catch (error) {
      console.log(`FAILED ${name}\n${error}`);
      status = 1;
    }
  }
  process.exit(status);
}

main();
