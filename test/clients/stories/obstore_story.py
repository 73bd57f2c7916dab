"""The Rust crate object_store, through its binding obstore. Polars, DataFusion, delta-rs and LanceDB use this crate. It can't create buckets."""
import os
import sys
from datetime import timedelta
from urllib.request import Request, urlopen

import obstore
from obstore.exceptions import AlreadyExistsError, NotModifiedError
from obstore.store import S3Store

print(f"object_store {obstore._object_store_version}, through obstore {obstore.__version__}")

MIB = 1024 * 1024
ODD = "a/größe & <ü>+%"
store = S3Store(sys.argv[1])


def read(key, **options):
    return bytes(store.get(key, options=options).bytes())


def raises(error, request):
    try:
        request()
    except error:
        return True
    return False


pieces = [os.urandom(MIB) for _ in range(11)]
assert store.put("large", iter(pieces))["e_tag"].endswith('-3"')
assert read("large") == b"".join(pieces)
store.delete("large")

etag = store.put(ODD, b"some text")["e_tag"]
store.put("empty", b"")
hour = timedelta(hours=1)
urlopen(Request(obstore.sign(store, "PUT", "presigned", hour), b"by address", method="PUT"))
assert urlopen(obstore.sign(store, "GET", "presigned", hour)).read() == b"by address"

assert read(ODD) == b"some text"
assert read("empty") == b""
assert read(ODD, range=(5, 8), if_match=etag) == b"tex"
assert raises(NotModifiedError, lambda: read(ODD, if_none_match=etag))
assert raises(AlreadyExistsError, lambda: store.put(ODD, b"no", mode="create"))
store.put(ODD, b"other text", mode={"e_tag": etag})
store.rename(ODD, "moved")
assert read("moved") == b"other text"

keys = [each["path"] for each in store.list().collect()]
assert keys == ["empty", "moved", "presigned"]
store.delete(keys)
assert store.list().collect() == []
