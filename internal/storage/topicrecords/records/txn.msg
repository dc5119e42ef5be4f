# The records of __transaction_state. A key begins with the type of the record, and a value with its
# version. Both are an int16.

# TransactionLogKey is the key of a transactional id. Its type is 0.
record TransactionLogKey versions 0 flexible none
  TransactionalID     string

# TransactionLogValue is the state of a transactional id.
record TransactionLogValue versions 0-1 flexible 1+
  ProducerID          int64
  ProducerEpoch       int16
  TimeoutMs           int32
  State               int8
  Topics              []Topic   null
    Topic               string
    Partitions          []int32
  UpdatedAt           int64
  StartedAt           int64
  PreviousProducerID  int64     1+ tag 0 = -1
  NextProducerID      int64     1+ tag 1 = -1
  ClientVersion       int16     1+ tag 2        # the transaction.version of the client
  NextProducerEpoch   int16     1+ tag 3 = -1   # Kafka 4.4 defines this field but does not use it.
