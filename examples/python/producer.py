"""Sends each line of the input, such as "alice:tea", as a record to the topic orders.

The text before the first colon is the key. KAFKA_BROKERS names the brokers.
"""

import os
import signal
import sys

from confluent_kafka import KafkaError, Message, Producer


def main() -> int:
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # SIGTERM acts like Ctrl-C
    producer = Producer({
        "bootstrap.servers": os.environ.get("KAFKA_BROKERS") or "127.0.0.1:9092",
        "enable.idempotence": True,  # implies acks=all; a retry does not store a record twice
        "partitioner": "murmur2_random",  # a key gets the same partition as in Java and franz-go
        "delivery.timeout.ms": 60_000,
    })
    acknowledged = failed = 0

    def on_result(error: KafkaError | None, message: Message) -> None:
        nonlocal acknowledged, failed
        if error is None:
            acknowledged += 1
        else:
            print(f"{message.value()!r} was not acknowledged: {error.str()}", file=sys.stderr)
            failed += 1

    def send(key: bytes | None, value: bytes) -> None:
        while True:
            try:
                producer.produce("orders", key=key, value=value, on_delivery=on_result)
                return
            except BufferError:  # the buffer is full until the brokers acknowledge records
                producer.poll(1)

    try:
        for line in sys.stdin.buffer:
            producer.poll(0)  # calls on_result for earlier records
            if failed:
                break
            text = line.rstrip(b"\r\n")
            key, colon, value = text.partition(b":")
            if colon:
                send(key, value)
            else:
                send(None, text)
    except KeyboardInterrupt:
        pass
    finally:
        producer.flush()  # produce only buffers the record

    print(f"{acknowledged} acknowledged, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
