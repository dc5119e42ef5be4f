package backup

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/schemas"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/wire"
)

const withRegistry = "millrace.schemas.listener=127.0.0.1:0"

func (n *node) registry() brokertest.Registry {
	return brokertest.Registry{T: n.t, URL: "http://" + n.broker.View().Schemas().Address}
}

// Before each request for end offsets, a client registers a schema and writes a record with its id.
func TestSavedRecordsHaveTheirSchemas(t *testing.T) {
	t.Parallel()
	n := serve(t, t.TempDir(), withRegistry)
	dir := t.TempDir()
	data := filepath.Join(t.TempDir(), "data")
	n.create("t", 1)
	count := 0
	produce := func() {
		count++
		n.registry().Want(200, fmt.Sprintf("POST /subjects/s%d/versions", count), brokertest.AvroBody(fmt.Sprint("S", count)))
		n.write("t", 0, fmt.Sprint("id=", count))
	}
	produce()
	var requests []string
	_, _, err := n.save(t.Context(), dir, func(o *Options) {
		o.Source = n.connect(kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) {
			conn, err := o.Connect(ctx, address)
			return hookedConn{conn, func(frame []byte) {
				if frame[5] == byte(wire.KeyListOffsets) {
					requests = append(requests, string(frame))
					produce()
				}
			}}, err
		}))
	})
	must(t, err)
	// One request for both topics would read their ends in any order.
	if last := requests[len(requests)-1]; !strings.Contains(last, schemas.Topic) || strings.Contains(last, "\x02t") {
		t.Errorf("the last request for end offsets is %q", last)
	}
	must(t, restoreTo(t, dir, data))
	copied := serve(t, data, withRegistry)
	ends, err := copied.ListEndOffsets(t.Context(), "t")
	must(t, err)
	copied.registry().Want(200, fmt.Sprint("GET /schemas/ids/", ends["t"][0].Offset), "")

	produce() // this id is lost
	if id, err := copied.registry().Register("new", "New"); err != nil || id <= schemas.LostIDs {
		t.Errorf("after the restore the next id is %d, and clients know %d: %v", id, count, err)
	}
}

// The first schema creates its topic just before the last cut reads the ends of the other topics.
func TestTheFirstSchemaIsSavedWithItsRecord(t *testing.T) {
	t.Parallel()
	n := serve(t, t.TempDir(), withRegistry)
	dir := t.TempDir()
	data := filepath.Join(t.TempDir(), "data")
	n.create("t", 1)
	save := func(dir string, registerAt int) (requests int) {
		_, _, err := n.save(t.Context(), dir, func(o *Options) {
			o.Source = n.connect(kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) {
				conn, err := o.Connect(ctx, address)
				return hookedConn{conn, func(frame []byte) {
					if frame[5] != byte(wire.KeyListOffsets) {
						return
					}
					if requests++; requests == registerAt {
						n.registry().Want(200, "POST /subjects/s/versions", brokertest.AvroBody("S"))
						n.write("t", 0, "id=1")
					}
				}}, err
			}))
		})
		must(t, err)
		return requests
	}
	save(dir, save(t.TempDir(), 0))
	must(t, restoreTo(t, dir, data))
	serve(t, data, withRegistry).registry().Want(200, "GET /schemas/ids/1", "")
}

func TestTheSchemasOfAnotherRegistryAreRestoredUnchanged(t *testing.T) {
	t.Parallel()
	n, dir := serve(t, t.TempDir()), t.TempDir()
	n.create(schemas.Topic, 1, "cleanup.policy=compact")
	n.write(schemas.Topic, 0, `{"keytype":"NOOP","magic":0}`, `{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}={"id":1,"schema":"\"int\""}`)
	n.mustSave(dir)
	restored(t, dir, n.read())
}
