package broker_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/broker"
)

// A program runs a broker by itself, and writes a record to it. For tests there is package
// kafkatest.
func Example() {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	n, err := broker.Start(broker.Options{
		DataDir: dir,
		Properties: `
			listeners=PLAINTEXT://127.0.0.1:0
			num.partitions=3
		`,
	})
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	client, err := kgo.NewClient(kgo.SeedBrokers(n.Addrs()["PLAINTEXT"].String()), kgo.AllowAutoTopicCreation())
	if err != nil {
		log.Fatal(err)
	}
	r, err := client.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte("tea")}).First()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("stored at offset", r.Offset)
	client.Close()
	if err := n.Shutdown(ctx); err != nil {
		log.Fatal(err)
	}
	// Output: stored at offset 0
}
