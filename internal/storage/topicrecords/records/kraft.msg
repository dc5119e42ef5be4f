# The records of Kafka's metadata log that a migration reads, up to the versions of Kafka 4.4. A value
# begins with three varints: the frame version, the type of the record and its version.

# TopicRecord creates a topic.
record TopicRecord versions 0 flexible 0+
  Name                string
  TopicID             uuid

# PartitionRecord creates a partition.
record PartitionRecord versions 0-2 flexible 0+
  Partition           int32
  TopicID             uuid
  Replicas            []int32
  ISR                 []int32
  Removing            []int32
  Adding              []int32
  Leader              int32
  LeaderEpoch         int32
  PartitionEpoch      int32
  Directories         []uuid    1+
  RecoveryState       int8      tag 0           # 1: the leader recovers from an unclean election
  ELR                 []int32   null tag 1
  LastKnownELR        []int32   null tag 2

# ConfigRecord changes one setting.
record ConfigRecord versions 0 flexible 0+
  ResourceType        int8
  ResourceName        string
  Name                string
  Value               string    null            # null removes the setting

# PartitionChangeRecord changes a partition. A field that has its default stays as it was.
record PartitionChangeRecord versions 0-2 flexible 0+
  Partition           int32
  TopicID             uuid
  ISR                 []int32   null tag 0
  Leader              int32     tag 1 = -2
  Replicas            []int32   null tag 2
  Removing            []int32   null tag 3
  Adding              []int32   null tag 4
  RecoveryState       int8      tag 5 = -1
  ELR                 []int32   null tag 6
  LastKnownELR        []int32   null tag 7

# RemoveTopicRecord deletes a topic.
record RemoveTopicRecord versions 0 flexible 0+
  TopicID             uuid

# FeatureLevelRecord finalizes the level of a feature.
record FeatureLevelRecord versions 0 flexible 0+
  Name                string
  Level               int16

# ProducerIDsRecord gives a block of producer ids to a broker.
record ProducerIDsRecord versions 0 flexible 0+
  Broker              int32
  BrokerEpoch         int64
  Next                int64
