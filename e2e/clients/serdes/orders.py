"""Writes and reads an example order with the serializers of confluent-kafka.

Usage: orders.py write|read avro|protobuf|json_schema REGISTRY_URL

"write" prints the bytes of the order. "read" takes bytes from standard input, and prints their value as JSON.
"""

import json
import sys
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.common.protobuf import decimal_to_protobuf, protobuf_to_decimal
from confluent_kafka.schema_registry.confluent import meta_pb2
from confluent_kafka.schema_registry.confluent.type import decimal_pb2
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, timestamp_pb2
from google.protobuf.json_format import MessageToDict
from google.protobuf.message_factory import GetMessageClass
from google.type import date_pb2
from grpc_tools import protoc

ORDER_ID = 2**53 + 1
CUSTOMER = {"id": "cus_1019", "address": {"city": "Köln"}}
PLACED_AT = datetime(2026, 1, 15, 9, 30, 0, 250000, UTC)
SETTINGS = {"subject.name.strategy.type": "TOPIC"}


def register_with_customer(client: Any, kind: str, order: object, name: str, customer: object) -> Any:
    """Registers the schema of a customer, and returns that of an order which refers to it."""
    subject = f"customer-{kind}"
    client.register_schema(subject, Schema(json.dumps(customer), kind))
    return Schema(json.dumps(order), kind, [SchemaReference(name, subject, 1)])


def avro_record(name: str, /, **fields: object) -> object:
    types = [{"name": field, "type": kind} for field, kind in fields.items()]
    return {"type": "record", "name": name, "namespace": "shop", "fields": types}


def write_avro(client: Any, context: Any) -> Any:
    customer = avro_record("Customer", id="string", address=["null", avro_record("Address", city="string")])
    order = avro_record(
        "Order",
        id="long",
        customer="shop.Customer",
        payment=[avro_record("Charge", cents="int"), avro_record("Refund", cents="int")],
        total={"type": "bytes", "logicalType": "decimal", "precision": 10, "scale": 2},
        at={"type": "long", "logicalType": "timestamp-millis"},
        due={"type": "int", "logicalType": "date"},
        items={"type": "map", "values": "int"},
    )
    schema = register_with_customer(client, "AVRO", order, "shop.Customer", customer)
    value = {
        "id": ORDER_ID,
        "customer": CUSTOMER,
        "payment": ("shop.Refund", {"cents": 5}),
        "total": Decimal("12.50"),
        "at": PLACED_AT,
        "due": date(2026, 2, 1),
        "items": {"pen": 2, "ink": 1},
    }
    return AvroSerializer(client, schema, conf=SETTINGS)(value, context)


def read_avro(client: Any, context: Any, data: bytes) -> object:
    return AvroDeserializer(client, return_record_name=True, conf=SETTINGS)(data, context)


def compile_order_message() -> Any:
    """Returns the class of an order. Its imports come as descriptors, because the packages have no .proto files."""
    pool = descriptor_pool.Default()
    imports = descriptor_pb2.FileDescriptorSet()
    for module in descriptor_pb2, timestamp_pb2, date_pb2, meta_pb2, decimal_pb2:
        module.DESCRIPTOR.CopyToProto(imports.file.add())

    with TemporaryDirectory() as directory:
        given = Path(directory, "imports")
        compiled = Path(directory, "compiled")
        given.write_bytes(imports.SerializeToString())
        options = [f"-I{Path(__file__).parent}", f"--descriptor_set_in={given}", f"--descriptor_set_out={compiled}"]
        if protoc.main(["protoc", *options, "customer.proto", "order.proto"]) != 0:
            sys.exit("protoc has failed")
        for file in descriptor_pb2.FileDescriptorSet.FromString(compiled.read_bytes()).file:
            pool.Add(file)

    return GetMessageClass(pool.FindMessageTypeByName("shop.Events.Order"))


def write_protobuf(client: Any, context: Any) -> Any:
    message = compile_order_message()
    order = message(
        id=ORDER_ID,
        customer=CUSTOMER,
        refund={"cents": 5},
        total=decimal_to_protobuf(Decimal("12.50"), 2),
        at=PLACED_AT,
        due={"year": 2026, "month": 2, "day": 1},
        items={"pen": 2},
    )
    return ProtobufSerializer(message, client, SETTINGS)(order, context)


def read_protobuf(client: Any, context: Any, data: bytes) -> object:
    order = ProtobufDeserializer(compile_order_message(), SETTINGS)(data, context)
    return MessageToDict(order) | {"total": protobuf_to_decimal(order.total)}


def json_object(**properties: object) -> dict[str, object]:
    return {"type": "object", "properties": properties}


def write_json_schema(client: Any, context: Any) -> Any:
    customer = json_object(id={"type": "string"}, address=json_object(city={"type": "string"}))
    order = json_object(id={"type": "integer"}, customer={"$ref": "customer.json"}, total={"type": "number"})
    schema = register_with_customer(client, "JSON", order | {"title": "Order"}, "customer.json", customer)
    return JSONSerializer(schema, client, conf=SETTINGS)({"id": ORDER_ID, "customer": CUSTOMER, "total": 12.5}, context)


def read_json_schema(client: Any, context: Any, data: bytes) -> object:
    return JSONDeserializer(None, schema_registry_client=client, conf=SETTINGS)(data, context)


WRITERS = {"avro": write_avro, "protobuf": write_protobuf, "json_schema": write_json_schema}
READERS = {"avro": read_avro, "protobuf": read_protobuf, "json_schema": read_json_schema}


def main() -> None:
    action, data_format, url = sys.argv[1:]
    client = SchemaRegistryClient({"url": url})
    context = SerializationContext(f"orders-{data_format}", MessageField.VALUE)
    if action == "write":
        sys.stdout.buffer.write(WRITERS[data_format](client, context))
    else:
        value = READERS[data_format](client, context, sys.stdin.buffer.read())
        sys.stdout.buffer.write(json.dumps(value, default=str, ensure_ascii=False).encode())


if __name__ == "__main__":
    main()
