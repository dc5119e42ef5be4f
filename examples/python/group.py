"""Prints the records of the topic orders as a member of the consumer group kitchen, until Ctrl-C.

Offsets are committed after the work, so each record is handled at least once. KAFKA_BROKERS names
the brokers.
"""

import os
import signal
import sys
import threading

from confluent_kafka import Consumer, KafkaException, Message


def handle(message: Message) -> None:
    """Does the work for one record."""
    key = (message.key() or b"").decode(errors="replace")
    value = (message.value() or b"").decode(errors="replace")
    print(f"partition {message.partition()}, offset {message.offset()}: {key} ordered {value}", flush=True)


def main() -> None:
    # A signal only sets a flag. KeyboardInterrupt could interrupt the work on a record.
    stopping = threading.Event()

    def on_signal(number: int, _frame: object) -> None:
        stopping.set()
        # A second Ctrl-C ends the process at once. Without a broker, close waits for its commit.
        signal.signal(number, signal.SIG_DFL)

    signal.signal(signal.SIGINT, on_signal)
    signal.signal(signal.SIGTERM, on_signal)

    consumer = Consumer({
        "bootstrap.servers": os.environ.get("KAFKA_BROKERS") or "127.0.0.1:9092",
        "group.id": "kitchen",
        "auto.offset.reset": "earliest",  # a new group begins at the first record
        # Only the moved partitions pause in a rebalance. All members of a group need one common
        # assignor, and this is the default of franz-go.
        "partition.assignment.strategy": "cooperative-sticky",
        # The client commits the stored offsets every 5 s, at a rebalance and in close. By default
        # it would store an offset in poll, before the work.
        "enable.auto.offset.store": False,
    })
    try:
        consumer.subscribe(["orders"])
        while not stopping.is_set():
            message = consumer.poll(0.2)
            if message is None:
                continue
            if (error := message.error()) is not None:
                if error.fatal():
                    raise KafkaException(error)
                print(f"fetching: {error.str()}", file=sys.stderr)
                continue
            handle(message)  # after an exception the group gets this record again
            consumer.store_offsets(message)
    finally:
        consumer.close()  # commits, and leaves the group, so other members take over at once


if __name__ == "__main__":
    main()
