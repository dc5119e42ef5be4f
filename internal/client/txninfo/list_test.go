package txninfo

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/concurrent"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

// lookups counts the FindCoordinator requests of a client.
type lookups struct{ atomic.Int32 }

func (l *lookups) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == kmsg.FindCoordinator.Int16() {
		l.Add(1)
	}
}

func TestListLooksUpOnlyTheCoordinatorsThatHaveFailed(t *testing.T) {
	server := brokertest.NewNode(t, binary.Path(t), "--port", "0", "--data-dir", t.TempDir()).
		Set("transaction.state.log.num.partitions=3", "millrace.durability=os").StartAndAwait()
	producers, ids := server.Client(), make([]string, client.NamesPerRequest+10)
	err := concurrent.Each(len(ids), 32, func(i int) error {
		ids[i] = fmt.Sprintf("id-%04d", i)
		request := kmsg.NewPtrInitProducerIDRequest()
		request.TransactionalID, request.TransactionTimeoutMillis = &ids[i], int32(60_000+i)
		response, err := request.RequestWith(t.Context(), producers)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(response.ErrorCode)
	})
	if err != nil {
		t.Fatal(err)
	}
	var sent lookups
	raw := server.Client(kgo.WithHooks(&sent))
	cl := &client.Cluster{Client: kadm.NewClient(raw), Raw: raw, Timeout: wait.Limit}
	all, missing, err := List(t.Context(), cl, func(string) bool { return true })
	if err != nil || missing != nil || sent.Load() > 0 {
		t.Fatalf("%d lookups, errors %v and %v", sent.Load(), missing, err)
	}
	want, err := Describe(t.Context(), cl, ids)
	if err != nil || !reflect.DeepEqual(all, want) {
		t.Fatalf("the list of %d ids differs from their descriptions; error %v", len(all), err)
	}
	response, err := kmsg.NewPtrListTransactionsRequest().RequestWith(t.Context(), raw)
	if err != nil || !slices.EqualFunc(response.TransactionStates, ids,
		func(s kmsg.ListTransactionsResponseTransactionState, id string) bool { return s.TransactionalID == id }) {
		t.Errorf("the broker does not list the ids of its shards in one order; error %v", err)
	}

	// Since the list was made, one broker has left and one id has expired.
	broker := *want[0].Coordinator
	got, err := describeListed(t.Context(), cl, []listing{
		{id: ids[0], coordinator: broker + 1}, {id: "expired", coordinator: broker}, {id: ids[1], coordinator: broker},
	})
	if err != nil || !reflect.DeepEqual([]Transaction{got[0], got[2]}, want[:2]) || !errors.Is(got[1].Err, kerr.TransactionalIDNotFound) {
		t.Errorf("%+v, error %v", got, err)
	}
}
