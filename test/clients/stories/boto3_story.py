"""boto3. The full tests run this story too, with the release of the machine: it must also work with that of Debian."""
import io
import os
import sys
from urllib.request import Request, urlopen

import boto3
from boto3.s3.transfer import TransferConfig
from botocore.config import Config
from botocore.exceptions import ClientError

print(f"boto3 {boto3.__version__}")

MIB = 1024 * 1024
bucket = {"Bucket": sys.argv[1]}
# A retry would hide a failure.
config = Config(retries={"max_attempts": 0})
s3 = boto3.client("s3", endpoint_url=os.environ["AWS_ENDPOINT_URL"], config=config)
payloads = set()
s3.meta.events.register(
    "before-send.s3.PutObject", lambda request, **_: payloads.add(request.headers["X-Amz-Content-SHA256"])
)


def read(key, **more):
    return s3.get_object(**bucket, Key=key, **more)["Body"].read()


def error_of(request):
    try:
        request()
    except ClientError as error:
        return error.response["Error"]["Code"]


s3.create_bucket(**bucket)

large = os.urandom(11 * MIB)
in_parts = TransferConfig(multipart_threshold=5 * MIB, multipart_chunksize=5 * MIB)
s3.upload_fileobj(io.BytesIO(large), sys.argv[1], "large", Config=in_parts)
assert s3.head_object(**bucket, Key="large")["ETag"].endswith('-3"')
s3.copy({**bucket, "Key": "large"}, sys.argv[1], "large copy", Config=in_parts)
assert read("large copy") == large
assert read("large", Range=f"bytes={5 * MIB - 2}-{5 * MIB + 1}") == large[5 * MIB - 2 : 5 * MIB + 2]
for key in ["large", "large copy"]:
    s3.delete_object(**bucket, Key=key)

keys = {"a": "CRC32", "a//b": "SHA1", "a/größe & <ü>": "SHA256"}
for key, algorithm in keys.items():
    s3.put_object(**bucket, Key=key, Body=key.encode(), ChecksumAlgorithm=algorithm)
    answer = s3.get_object(**bucket, Key=key, ChecksumMode="ENABLED")
    assert f"Checksum{algorithm}" in answer and answer["Body"].read() == key.encode()
# Over TLS, the checksum follows after the data.
assert (b"STREAMING-UNSIGNED-PAYLOAD-TRAILER" in payloads) == s3.meta.endpoint_url.startswith("https")
etag = s3.put_object(**bucket, Key="empty")["ETag"]
assert read("empty", IfMatch=etag) == b""
assert error_of(lambda: read("empty", IfNoneMatch=etag)) == "304"
assert error_of(lambda: read("a", Range="bytes=5-7")) == "InvalidRange"

at = {**bucket, "Key": "presigned"}
urlopen(Request(s3.generate_presigned_url("put_object", at), b"by address", {"Content-Type": ""}, method="PUT"))
assert urlopen(s3.generate_presigned_url("get_object", at)).read() == b"by address"

pages = s3.get_paginator("list_objects_v2").paginate(**bucket, PaginationConfig={"PageSize": 2})
listed = list(pages.search("Contents[].Key"))
assert listed == [*keys, "empty", "presigned"]
assert error_of(lambda: s3.delete_bucket(**bucket)) == "BucketNotEmpty"
s3.delete_objects(**bucket, Delete={"Objects": [{"Key": key} for key in listed]})
s3.delete_bucket(**bucket)

bucket = {"Bucket": f"{sys.argv[1]}-versioned"}
s3.create_bucket(**bucket)
s3.put_bucket_versioning(**bucket, VersioningConfiguration={"Status": "Enabled"})
s3.put_object(**bucket, Key="a", Body=b"first")
first = s3.head_object(**bucket, Key="a")["VersionId"]
s3.put_object(**bucket, Key="a", Body=b"second")
assert read("a", VersionId=first) == b"first"
versions = s3.list_object_versions(**bucket)["Versions"]
objects = [{"Key": each["Key"], "VersionId": each["VersionId"]} for each in versions]
s3.delete_objects(**bucket, Delete={"Objects": objects})
s3.delete_bucket(**bucket)
