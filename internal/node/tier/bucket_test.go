package tier

import (
	"context"
	"log/slog"
	"testing"

	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/storage/objstore/storetest"
)

func TestRefusedKeysAreReadAgain(t *testing.T) {
	withOldKeys := storetest.NewFaulty(storetest.NewMemory())
	withOldKeys.Fail(&objstore.Error{Denied: true})
	now, opened := int64(1), 0
	s := New(Options{Log: slog.New(slog.DiscardHandler), Now: func() int64 { return now }, Open: func(context.Context) (objstore.Store, error) {
		if opened++; opened == 1 {
			return withOldKeys, nil
		}
		return storetest.NewMemory(), nil
	}})
	for _, now = range []int64{1, probeEvery, probeEvery + 1} {
		if s.bucket.put("x", nil) == nil {
			t.Fatalf("the keys were read again before %d ms", now)
		}
	}
	if err := s.bucket.put("x", nil); err != nil {
		t.Error(err)
	}
}
