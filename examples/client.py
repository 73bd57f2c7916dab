"""Stores a file in the node of this machine, lists it and reads it back, over gRPC.

    pip install -r examples/requirements.txt
    mkdir generated
    python -m grpc_tools.protoc -I protos --python_out=generated --grpc_python_out=generated protos/dps/api/v1/*.proto
    PYTHONPATH=generated python examples/client.py
"""
import json
import os
import time
from pathlib import Path

import grpc
from dps.api.v1 import bytes_pb2, bytes_pb2_grpc, namespace_pb2, namespace_pb2_grpc

# A running node writes its address and the owner's token into this file.
data_dir = Path(os.environ.get("DPS_PATH") or "~/.dps").expanduser()
api = json.loads((data_dir / "api.json").read_text())
login = [("authorization", f"Bearer {api['token']}")]

with grpc.insecure_channel(api["url"].removeprefix("http://")) as channel:
    files = bytes_pb2_grpc.BytesServiceStub(channel)
    namespace = namespace_pb2_grpc.NamespaceServiceStub(channel)

    path = f"/example-{time.time_ns()}.txt"
    # The first message has the path. Each message may have up to 4 MiB of data.
    messages = [
        bytes_pb2.WriteBytesRequest(path=path, data=b"Hello "),
        bytes_pb2.WriteBytesRequest(data=b"from Python"),
    ]
    stored = files.WriteBytes(iter(messages), metadata=login)
    print("stored", stored.cid)

    for page in namespace.ListPath(namespace_pb2.ListPathRequest(path="/"), metadata=login):
        for entry in page.entries:
            print(entry.path, entry.size_bytes)

    answers = files.ReadBytes(bytes_pb2.ReadBytesRequest(path=path), metadata=login)
    print(b"".join(answer.data for answer in answers).decode())
