"""pyarrow, and so the AWS SDK for C++, with its default settings. See tests/s3/clients."""

import os

import pyarrow
from pyarrow import fs, parquet

from steps import BUCKET, ENDPOINT, LARGE, NAMES, SMALL, run

s3 = fs.S3FileSystem(endpoint_override=ENDPOINT, tls_ca_file_path=os.environ["AWS_CA_BUNDLE"],
                     allow_bucket_creation=True, allow_bucket_deletion=True)


def write(name: str, content: bytes) -> None:
    with s3.open_output_stream(f"{BUCKET}/{name}") as stream:
        for offset in range(0, len(content), 1_000_000):
            stream.write(content[offset:offset + 1_000_000])


def read(name: str) -> bytes:
    with s3.open_input_stream(f"{BUCKET}/{name}") as stream:
        return stream.read()


def create_bucket() -> None:
    s3.create_dir(BUCKET)


def streams() -> None:
    for name, content in (("small", SMALL), ("empty", b""), ("large", LARGE)):
        write(name, content)
        assert read(name) == content, name


def byte_range() -> None:
    with s3.open_input_file(f"{BUCKET}/large") as file:
        assert file.read_at(20, 10485750) == LARGE[10485750:10485770]


def odd_names() -> None:
    for name in NAMES:
        write(f"odd/{name}", name.encode())
        s3.move(f"{BUCKET}/odd/{name}", f"{BUCKET}/moved/{name}")
        assert read(f"moved/{name}") == name.encode(), name
    listed = s3.get_file_info(fs.FileSelector(f"{BUCKET}/moved", recursive=True))
    assert ({info.path for info in listed if info.is_file}
            == {f"{BUCKET}/moved/{name}" for name in NAMES})


def partitioned_dataset() -> None:
    table = pyarrow.table({"id": range(50_000), "city": ["Oslo", "São Paulo"] * 25_000})
    parquet.write_to_dataset(table, f"{BUCKET}/table", partition_cols=["city"], filesystem=s3)
    found = parquet.read_table(f"{BUCKET}/table", filesystem=s3)
    assert found.sort_by("id").to_pydict() == table.to_pydict()


def remove_bucket() -> None:
    s3.delete_dir(BUCKET)
    assert s3.get_file_info(BUCKET).type == fs.FileType.NotFound


run(create_bucket, streams, byte_range, odd_names, partitioned_dataset, remove_bucket)
