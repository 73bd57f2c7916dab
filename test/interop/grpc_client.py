"""Calls a node with the gRPC library of Google, and knows the API only by reflection.

Usage: grpc_client.py HOST:PORT TOKEN MIB

Sends a file of this many MiB as a stream, and reads it back.
"""

import hashlib
import json
import sys
import time

import grpc
from google.protobuf import descriptor_pool, json_format, message_factory
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import (
    ProtoReflectionDescriptorDatabase,
)

address, token, mib = sys.argv[1:]
channel = grpc.insecure_channel(address)
database = ProtoReflectionDescriptorDatabase(channel)
pool = descriptor_pool.DescriptorPool(database)
metadata = [("authorization", f"Bearer {token}")]


def call(service, method, request):
    found = pool.FindServiceByName(f"dps.api.v1.{service}").FindMethodByName(method)
    input_type = message_factory.GetMessageClass(found.input_type)
    output_type = message_factory.GetMessageClass(found.output_type)
    kinds = {
        (False, False): channel.unary_unary,
        (False, True): channel.unary_stream,
        (True, False): channel.stream_unary,
    }
    stub = kinds[found.client_streaming, found.server_streaming](
        f"/dps.api.v1.{service}/{method}",
        request_serializer=input_type.SerializeToString,
        response_deserializer=output_type.FromString,
    )
    if found.client_streaming:
        request = (input_type(**each) for each in request)
    else:
        request = json_format.ParseDict(request, input_type())
    return stub(request, metadata=metadata, timeout=300)


def pieces(hasher):
    yield {"path": "/from/python/large.bin", "version": 0}
    for number in range(int(mib)):
        data = number.to_bytes(4, "big") * (1 << 18)
        hasher.update(data)
        yield {"data": data}


def stream_bytes():
    sent, received = hashlib.sha256(), hashlib.sha256()
    started = time.monotonic()
    written = call("BytesService", "WriteBytes", pieces(sent))
    between = time.monotonic()
    answers = call("BytesService", "ReadBytes", {"path": written.path})
    cid = next(answers).cid
    for answer in answers:
        received.update(answer.data)
    print(
        f"{mib} MiB: {between - started:.1f} s up, {time.monotonic() - between:.1f} s down",
        file=sys.stderr,
    )
    part = call("BytesService", "ReadBytes", {"path": written.path, "offset": 4, "length": 3})
    return {
        "size": written.size_bytes,
        "same": sent.digest() == received.digest() and cid == written.cid,
        "part": b"".join(each.data for each in part).hex(),
    }


health = health_pb2_grpc.HealthStub(channel)
watch = health.Watch(health_pb2.HealthCheckRequest())
result = {
    "services": sorted(database.get_services()),
    "health": health.Check(health_pb2.HealthCheckRequest()).status,
    "watched": next(iter(watch)).status,
    "made": json_format.MessageToDict(
        call("NamespaceService", "Mkdir", {"path": "/from/python", "parents": True})
    ),
    "listed": [
        json_format.MessageToDict(each)
        for each in call("NamespaceService", "ListPath", {"path": "/from"})
    ],
    "streamed": stream_bytes(),
}
watch.cancel()
try:
    call("NamespaceService", "StatPath", {"path": "/none"})
except grpc.RpcError as error:
    result["error"] = [error.code().name, error.details()]
try:
    channel.unary_unary("/dps.api.v1.NamespaceService/Mkdir")(b"", metadata=[("authorization", "Bearer x")])
except grpc.RpcError as error:
    result["refused"] = error.code().name
print(json.dumps(result))
