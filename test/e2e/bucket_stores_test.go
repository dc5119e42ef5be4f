package e2e

import (
	"math"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/storage/objstore/storetest"
	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
)

// proxiedNode is a node whose bucket is behind a proxy. Its tools have the endpoint in a variable.
type proxiedNode struct {
	*brokertest.Node
	objects       *storetest.Server
	proxy         *storetest.Proxy
	url           string
	tool, offline brokertest.Tool
}

func startBehindProxy(t *testing.T, profile storetest.Profile, arguments ...string) *proxiedNode {
	n := &proxiedNode{objects: storetest.NewServer(t, nil)}
	n.proxy = storetest.NewProxy(t, n.objects.Endpoint, profile)
	n.url = n.objects.URL("prod")
	n.offline = brokertest.Tool{T: t, Program: binary.Path(t), Env: append(storetest.Env(), "AWS_ENDPOINT_URL="+n.proxy.Endpoint)}
	n.Node = brokertest.NewNode(t, binary.Path(t), append([]string{"--port", "0", "--data-dir", t.TempDir(), "--bucket", n.url}, arguments...)...)
	n.Env = n.offline.Env
	n.StartAndAwait()
	n.tool = n.offline.With("-b", n.Kafka)
	return n
}

func TestTieringAndBackupsInEachStore(t *testing.T) {
	t.Parallel()
	profiles := map[string]storetest.Profile{
		"all differences": {ChangesHeaders: true, VirtualOnly: true, FoldersOnly: true, IgnoresCRC32C: true, Encryption: "AES256"},
	}
	for name, profile := range effort.Pick(profiles, storetest.Profiles) {
		t.Run(name, func(t *testing.T) {
			settings, flags := []string{"-o", "millrace.bucket.delete.delay.ms=0"}, ""
			if profile.Encryption != "" {
				settings = append(settings, "-o", "millrace.bucket.encryption="+profile.Encryption)
				flags = " --bucket-encryption " + profile.Encryption
			}
			n := startBehindProxy(t, profile, settings...)
			n.tool.Must(0, "topic create t -p 1"+smallTiers)
			produceSegments(t, n.Node, "t", 4)
			n.tool.Until(0, "bucket status", "in 3 segments")
			n.tool.Must(0, "backup "+n.url+flags, "referring")
			n.tool.Expect(0, "cluster health")
			n.tool.Expect(0, "bucket status --verify", "verified 3 segments")
			n.offline.Expect(0, "backup verify "+n.url, "is intact")
			n.offline.Expect(0, "restore "+n.url+" --data-dir "+t.TempDir())
		})
	}
}

func TestABitThatChangesOnTheWayIsNotCommitted(t *testing.T) {
	t.Parallel()
	n := startBehindProxy(t, storetest.Profiles["rclone"])
	n.proxy.Damages.Store(1)
	n.tool.Must(0, "topic create t -p 1"+smallTiers)
	produceSegments(t, n.Node, "t", 2)
	awaitRow(n.tool, "topic describe t", "0 2 1 1")
	if output := n.tool.Must(0, "consume t -o start -n 1"); !strings.Contains(output, strings.Repeat("x", 600_000)) || n.proxy.Damages.Load() > 0 {
		t.Errorf("the record has %d bytes", len(output))
	}
	n.proxy.Damages.Store(1)
	n.tool.Must(0, "backup "+n.url)
	n.offline.Expect(0, "backup verify --read-data "+n.url)
	n.tool.Expect(0, "bucket status --verify --read-data", "all records match their checksums")

	for name := range storetest.Sizes(t, n.objects, "") {
		if strings.Contains(name, "/topics/") && strings.HasSuffix(name, ".log") {
			data, err := n.objects.Get(t.Context(), name, nil, math.MaxInt)
			noError(t, err)
			data[1000] ^= 1
			noError(t, n.objects.Put(t.Context(), name, data))
		}
	}
	n.tool.Expect(4, "bucket status --verify --read-data", "1 damaged", "its checksum is wrong")
	n.offline.Expect(4, "backup verify --read-data "+n.url, "offsets 0 to 0 of t-0")
}

func TestCommandsOutlastFailuresAtTheirStart(t *testing.T) {
	t.Parallel()
	n := startBehindProxy(t, storetest.Profile{})
	n.tool.Must(0, "cluster health") // the node has made its first request
	for _, line := range []string{"backup " + n.url + " -b " + n.Kafka, "backup verify " + n.url, "restore " + n.url + " --data-dir " + t.TempDir()} {
		n.proxy.Unavailable.Store(3)
		n.offline.Expect(0, line, "trying again")
	}
}

// Only the variables of the node name the endpoint. The command has no region, so it cannot choose
// Amazon S3.
func TestBucketStatusUsesTheEndpointOfTheNodes(t *testing.T) {
	t.Parallel()
	n := startBehindProxy(t, storetest.Profile{})
	n.tool.Env = storetest.Env()
	n.tool.Expect(0, "bucket status --verify", "verified 0 segments")
}

func TestUploadsAndBackupsOverASlowLink(t *testing.T) {
	effort.OnlyFull(t, "it sends 32 MiB twice at 5 Mbit/s")
	t.Parallel()
	const records = 56 // each record has 600 kB
	t.Run("upload", func(t *testing.T) {
		t.Parallel()
		n := startBehindProxy(t, storetest.Profile{})
		n.proxy.Rate.Store(625_000)
		n.tool.Must(0, "topic create t -p 1 -c remote.storage.enable=true -c segment.bytes=33554432")
		produceSegments(t, n.Node, "t", records)
		n.tool.Until(0, "bucket status", "in 1 segment")
	})
	t.Run("backup", func(t *testing.T) {
		t.Parallel()
		n := startBehindProxy(t, storetest.Profile{})
		n.proxy.Rate.Store(625_000)
		for _, topic := range []string{"a", "b", "c", "d"} {
			n.tool.Must(0, "topic create -p 1 "+topic)
			produceSegments(t, n.Node, topic, records/4)
		}
		if output := n.tool.Must(0, "backup --timeout 5s "+n.url, "complete up to"); strings.Contains(output, "trying again") {
			t.Errorf("a request was ended while its bytes moved: %s", output)
		}
	})
}
