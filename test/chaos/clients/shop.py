"""The librdkafka client of the order system: a producer and members of groups. See ../programs.go for its output.

shop.py BOOTSTRAP TOPIC PERIOD_MS GROUP...

Without a group, the producer has the default settings.
"""

import sys
import threading
import time

import confluent_kafka as ck

bootstrap, topic, period, groups = sys.argv[1], sys.argv[2], int(sys.argv[3]) / 1000, sys.argv[4:]
NAME = "librdkafka"
CUSTOMERS = 40
closing, ending = threading.Event(), threading.Event()
printing = threading.Lock()


def say(who, *fields):
    with printing:
        print(time.time_ns(), who, *fields, sep="\t", flush=True)


def plain(problem):
    return str(problem).replace("\t", " ").replace("\n", " ")


def produce():
    tuned = {
        "enable.idempotence": True, "acks": "all", "message.timeout.ms": 600_000, "linger.ms": 5, "retry.backoff.ms": 20,
        "retry.backoff.max.ms": 200, "reconnect.backoff.ms": 20, "reconnect.backoff.max.ms": 200, "partitioner": "murmur2_random", "socket.timeout.ms": 5000,
    }
    p = ck.Producer({"bootstrap.servers": bootstrap, "error_cb": lambda e: say(NAME, "trouble", plain(e)), **(tuned if groups else {})})

    def done(seq):
        def delivered(err, m):
            if err is not None:
                say(NAME, "failed", seq, plain(err))
            else:
                say(NAME, "acked", m.partition(), -1 if m.offset() is None else m.offset(), seq)  # None: a duplicate, and the broker returned no offset
        return delivered

    seq = 0
    while not closing.is_set():
        p.produce(topic, key=f"customer-{seq * 7 % CUSTOMERS}", value=f"{NAME} {seq}", on_delivery=done(seq))
        seq += 1
        p.poll(period)
    p.flush()
    say(NAME, "sent", seq)


def consume(group):
    who = f"{group}/{NAME}"
    c = ck.Consumer({
        "bootstrap.servers": bootstrap, "group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest", "partition.assignment.strategy": "range",
        "session.timeout.ms": 6000, "heartbeat.interval.ms": 500, "check.crcs": True, "reconnect.backoff.ms": 20, "reconnect.backoff.max.ms": 200,
        "socket.timeout.ms": 10000, "error_cb": lambda e: say(who, "trouble", plain(e)),
    })

    def changed(kind):
        def callback(_, partitions):
            for p in partitions:
                say(who, kind, p.partition)
        return callback

    c.subscribe([topic], on_assign=changed("assigned"), on_revoke=changed("revoked"), on_lost=changed("revoked"))
    while not ending.is_set():
        ends = {}
        for m in c.consume(500, timeout=0.1):
            if m.error():
                say(who, "trouble", plain(m.error()))
                continue
            partition, offset, value = m.partition(), m.offset(), m.value()
            assert partition is not None and offset is not None and value is not None
            say(who, "read", partition, offset, value.decode())
            ends[partition] = offset + 1
        if ends:
            try:
                offsets = [ck.TopicPartition(topic, p, o) for p, o in ends.items()]
                for p in c.commit(offsets=offsets, asynchronous=False):
                    if p.error:
                        say(who, "trouble", plain(p.error))
                    else:
                        say(who, "committed", p.partition, p.offset)
            except ck.KafkaException as e:
                say(who, "trouble", plain(e))
    c.close()


threads = [threading.Thread(target=produce)] + [threading.Thread(target=consume, args=(g,)) for g in groups]
for t in threads:
    t.start()
sys.stdin.readline()
closing.set()
sys.stdin.read()
ending.set()
for t in threads:
    t.join()
