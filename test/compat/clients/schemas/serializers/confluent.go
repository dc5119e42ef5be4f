package main

import (
	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"github.com/hamba/avro/v2"
)

type confluent struct {
	registry schemaregistry.Client
	producer *kafka.Producer
	consumer *kafka.Consumer
	records  map[string]*kafka.Message // records by topic; nil before the first read
}

func newConfluent(bootstrap, url string) client {
	return &confluent{
		must(schemaregistry.NewClient(schemaregistry.NewConfig(url))),
		must(kafka.NewProducer(&kafka.ConfigMap{"bootstrap.servers": bootstrap, "linger.ms": 0})),
		must(kafka.NewConsumer(&kafka.ConfigMap{"bootstrap.servers": bootstrap, "group.id": "unused", "enable.auto.commit": false, "fetch.wait.max.ms": 10})),
		nil,
	}
}

// Schema gives the serializer the schema that it registers, with the customer inside.
func (*avroOrder) Schema() avro.Schema {
	order, customer, _ := texts("AVRO")
	return must(parseAvro(order, customer))
}

// idOfFiles registers or looks up the files of Avro or JSON Schema.
func (c *confluent) idOfFiles(j job) (int, error) {
	order, customer, name := texts(j.Type)
	if _, err := c.registry.Register(name, schemaregistry.SchemaInfo{Schema: customer, SchemaType: j.Type}, false); err != nil {
		return 0, err
	}
	info := schemaregistry.SchemaInfo{Schema: order, SchemaType: j.Type, References: []schemaregistry.Reference{{Name: name, Subject: name, Version: 1}}}
	if j.Mode == "lookup" {
		return c.registry.GetID(j.Topic+"-value", info, false)
	}
	return c.registry.Register(j.Topic+"-value", info, j.Mode == "normalize")
}

func (c *confluent) write(j job, value any) (err error) {
	conf := *serde.NewSerializerConfig()
	conf.UseLatestVersion, conf.NormalizeSchemas = j.Mode == "latest", j.Mode == "normalize"
	conf.AutoRegisterSchemas = j.Mode != "lookup" && j.Mode != "latest"
	if j.Type != "PROTOBUF" && j.Mode != "auto" && j.Mode != "latest" {
		conf.AutoRegisterSchemas = false
		if conf.UseSchemaID, err = c.idOfFiles(j); err != nil {
			return err
		}
	}
	var base *serde.BaseSerializer
	var serializer serde.Serializer
	switch j.Type {
	case "AVRO":
		s := must(avrov2.NewSerializer(c.registry, serde.ValueSerde, &avrov2.SerializerConfig{SerializerConfig: conf}))
		serializer, base = s, &s.BaseSerializer
	case "JSON":
		s := must(jsonschema.NewSerializer(c.registry, serde.ValueSerde, &jsonschema.SerializerConfig{SerializerConfig: conf, EnableValidation: true}))
		serializer, base = s, &s.BaseSerializer
	default:
		s := must(protobuf.NewSerializer(c.registry, serde.ValueSerde, &protobuf.SerializerConfig{SerializerConfig: conf}))
		serializer, base = s, &s.BaseSerializer
	}
	if j.Mode == "guid" {
		base.SchemaIDSerializer = serde.HeaderSchemaIDSerializer
	}
	m := &kafka.Message{TopicPartition: kafka.TopicPartition{Topic: &j.Topic}}
	if m.Headers, m.Value, err = serializer.SerializeWithHeaders(j.Topic, value); err != nil {
		return err
	}
	results := make(chan kafka.Event, 1)
	if err := c.producer.Produce(m, results); err != nil {
		return err
	}
	return (<-results).(*kafka.Message).TopicPartition.Error
}

// readAll reads the records of all jobs, because each assignment takes librdkafka a second.
func (c *confluent) readAll() {
	var partitions []kafka.TopicPartition
	for _, j := range jobs {
		partitions = append(partitions, kafka.TopicPartition{Topic: &j.Topic})
	}
	must(0, c.consumer.Assign(partitions))
	for c.records = map[string]*kafka.Message{}; len(c.records) < len(jobs); {
		m := must(c.consumer.ReadMessage(patience))
		c.records[*m.TopicPartition.Topic] = m
	}
}

func (c *confluent) read(j job, into any) error {
	if c.records == nil {
		c.readAll()
	}
	m := c.records[j.Topic]
	var deserializer serde.Deserializer
	switch j.Type {
	case "AVRO":
		deserializer = must(avrov2.NewDeserializer(c.registry, serde.ValueSerde, avrov2.NewDeserializerConfig()))
	case "JSON":
		// Its validation refuses each value that is a struct.
		deserializer = must(jsonschema.NewDeserializer(c.registry, serde.ValueSerde, jsonschema.NewDeserializerConfig()))
	default:
		deserializer = must(protobuf.NewDeserializer(c.registry, serde.ValueSerde, protobuf.NewDeserializerConfig()))
	}
	return deserializer.DeserializeWithHeadersInto(j.Topic, m.Headers, m.Value, into)
}
