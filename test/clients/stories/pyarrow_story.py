"""The AWS SDK for C++, as pyarrow and pandas use it. They have no conditions and no presigned addresses."""
import os
import sys

import pandas
import pyarrow
from pyarrow import fs

print(f"pyarrow {pyarrow.__version__}, pandas {pandas.__version__}")

MIB = 1024 * 1024
bucket = sys.argv[1]
odd = f"{bucket}/a/größe & <ü>+%"
# Only addresses like s3://bucket/key follow the variable by themselves.
endpoint = os.environ["AWS_ENDPOINT_URL"]
s3 = fs.S3FileSystem(endpoint_override=endpoint, allow_bucket_creation=True, allow_bucket_deletion=True)


def write(path, *pieces):
    with s3.open_output_stream(path) as stream:
        for piece in pieces:
            stream.write(piece)


def read(path):
    return s3.open_input_stream(path).read()


s3.create_dir(bucket)

pieces = [os.urandom(MIB) for _ in range(21)]
write(f"{bucket}/large", *pieces)
assert read(f"{bucket}/large") == b"".join(pieces)
s3.delete_file(f"{bucket}/large")

write(odd, b"some ", b"text")
write(f"{bucket}/empty")
assert read(odd) == b"some text"
assert read(f"{bucket}/empty") == b""
assert s3.open_input_file(odd).read_at(3, 5) == b"tex"

table = pandas.DataFrame({"number": [1, 2, 3]})
table.to_parquet(f"s3://{bucket}/table")
assert pandas.read_parquet(f"s3://{bucket}/table").equals(table)
s3.move(f"{bucket}/table", f"{bucket}/moved")

listed = s3.get_file_info(fs.FileSelector(bucket, recursive=True))
assert sorted(each.path for each in listed if each.is_file) == [odd, f"{bucket}/empty", f"{bucket}/moved"]
s3.delete_dir_contents(bucket)
assert s3.get_file_info(odd).type == fs.FileType.NotFound
s3.delete_dir(bucket)
