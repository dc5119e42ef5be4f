"""Clients of librdkafka that run until the process is killed, for the tests of client telemetry: BOOTSTRAP TOPIC."""

import sys

from confluent_kafka import Consumer, Producer


def main(bootstrap: str, topic: str) -> None:
    producers = [Producer({"bootstrap.servers": bootstrap, "client.id": name}) for name in ("rd-producer", "rd-unmatched")]
    consumer = Consumer({"bootstrap.servers": bootstrap, "client.id": "rd-consumer", "group.id": "rd"})
    consumer.subscribe([topic])
    while True:
        for producer in producers:
            producer.produce(topic, b"value")
            producer.poll(0)
        consumer.consume(1000, 0.05)


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2])
