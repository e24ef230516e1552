"""A receiver built on OpenTelemetry's own protobuf package. Usage: otel_collector.py PORT

It prints what plain_collector.py prints, and the metadata of each export.
"""
import concurrent.futures
import json
import sys

import grpc
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2, trace_service_pb2_grpc


def attributes(pairs):
    return {p.key: getattr(p.value, p.value.WhichOneof("value")) for p in pairs}


def describe(span, resource):
    return {"trace": span.trace_id.hex(), "id": span.span_id.hex(),
            "parent": span.parent_span_id.hex(), "name": span.name, "kind": span.kind,
            "start": span.start_time_unix_nano, "end": span.end_time_unix_nano,
            "attributes": attributes(span.attributes), "resource": attributes(resource.attributes),
            "events": [[e.name, e.time_unix_nano] for e in span.events],
            "status": [span.status.code, span.status.message]}


class Collector(trace_service_pb2_grpc.TraceServiceServicer):
    def Export(self, request, context):
        spans = [describe(span, group.resource) for group in request.resource_spans
                 for scope in group.scope_spans for span in scope.spans]
        print("metadata", dict(context.invocation_metadata()))
        print(json.dumps(spans), flush=True)
        response = trace_service_pb2.ExportTraceServiceResponse()
        response.partial_success.rejected_spans = sum(
            s["attributes"].get("key") == "rejected" for s in spans)
        return response


server = grpc.server(concurrent.futures.ThreadPoolExecutor(1))
trace_service_pb2_grpc.add_TraceServiceServicer_to_server(Collector(), server)
server.add_insecure_port(f"127.0.0.1:{sys.argv[1]}")
server.start()
print("listening", flush=True)
server.wait_for_termination()
