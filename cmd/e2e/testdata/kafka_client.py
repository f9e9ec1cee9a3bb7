"""kafka-python for the tests in kafka_test.go.

produce BROKERS TOPIC CODEC  sends the lines of stdin, each KEY:VALUE. Exits with 0 if all were acknowledged.
consume BROKERS TOPIC GROUP  prints PARTITION OFFSET VALUE for each record, until SIGTERM.
"""
import signal
import sys

from kafka import KafkaClient, KafkaConsumer, KafkaProducer

register_send_sockets = KafkaClient._register_send_sockets


def register_open_send_sockets(client):
    """Works around a bug of kafka-python 2.0.2: poll raises "ValueError: Invalid file object: None"
    if a connection closes after a request was queued for it and before the request was written."""
    client._sending = {conn for conn in client._sending if conn._sock is not None}
    register_send_sockets(client)


KafkaClient._register_send_sockets = register_open_send_sockets


def produce(brokers, topic, codec):
    producer = KafkaProducer(bootstrap_servers=brokers, compression_type=None if codec == "none" else codec,
                             acks="all", retries=100000, request_timeout_ms=240000, api_version_auto_timeout_ms=60000)
    sent = []
    for line in sys.stdin.buffer:
        key, value = line.rstrip().split(b":", 1)
        sent.append(producer.send(topic, value, key))
    for future in sent:
        future.get()


def consume(brokers, topic, group):
    signals = []
    signal.signal(signal.SIGTERM, lambda number, _: signals.append(number))
    consumer = KafkaConsumer(bootstrap_servers=brokers, group_id=group, auto_offset_reset="earliest",
                             auto_commit_interval_ms=200, heartbeat_interval_ms=500, session_timeout_ms=120000,
                             api_version_auto_timeout_ms=60000)
    consumer.partitions_for_topic(topic)  # otherwise it may join before it knows the topic, and then again
    consumer.subscribe([topic])
    while not signals:
        for records in consumer.poll(100).values():
            for r in records:
                print(r.partition, r.offset, r.value.decode())
        sys.stdout.flush()
    consumer.close()


{"produce": produce, "consume": consume}[sys.argv[1]](*sys.argv[2:])
