package storetest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/internal/storage/objstore"
)

// Contract checks that an empty store does what store.Store promises.
func Contract(t *testing.T, s objstore.Store) {
	for _, part := range []struct {
		name  string
		check func(*testing.T, objstore.Store)
	}{{"objects", checkObjects}, {"lists", checkLists}, {"refusals", checkRefusals}, {"concurrent", checkConcurrent}} {
		t.Run(part.name, func(t *testing.T) { part.check(t, objstore.Sub(s, part.name)) })
	}
}

// Sizes returns the sizes of the objects with a prefix, by name.
func Sizes(t testing.TB, s objstore.Store, prefix string) map[string]int64 {
	t.Helper()
	sizes := map[string]int64{}
	must(t, s.List(t.Context(), prefix, func(o objstore.Object) error {
		if _, twice := sizes[o.Name]; twice {
			return fmt.Errorf("the list has %s twice", o.Name)
		}
		sizes[o.Name] = o.Size
		return nil
	}))
	return sizes
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func checkObjects(t *testing.T, s objstore.Store) {
	ctx := t.Context()
	const name = "a/b c+d=é%41&/object"
	for _, size := range []int{8<<20 + 1, 0, 1, 1000} {
		data := bytes.Repeat([]byte("0123456"), size/7+1)[:size]
		must(t, s.Put(ctx, name, data))
		got, err := s.Get(ctx, name, []byte("head"), size)
		if err != nil || !bytes.Equal(got, append([]byte("head"), data...)) {
			t.Fatalf("an object of %d bytes gives %d bytes after the head: %v", size, len(got)-4, err)
		}
	}
	if got, err := s.Get(ctx, name, []byte("head"), 999); !errors.Is(err, objstore.ErrTooLarge) || string(got) != "head" {
		t.Errorf("an object above the limit gives %q, %v", got, err)
	}
	if got := Sizes(t, s, ""); !maps.Equal(got, map[string]int64{name: 1000}) {
		t.Errorf("the list is %v", got)
	}
	for range 2 {
		must(t, s.Delete(ctx, name))
		if _, err := s.Get(ctx, name, nil, 1000); !errors.Is(err, objstore.ErrNotFound) {
			t.Errorf("a deleted object gives %v", err)
		}
	}
	if got := Sizes(t, s, ""); len(got) > 0 {
		t.Errorf("the list is %v after the deletion", got)
	}
}

func checkLists(t *testing.T, s objstore.Store) {
	all := []string{"a/1", "a/2/x", "a/20", "ab/1", "b", "c/d/e/f"}
	for _, name := range all {
		must(t, s.Put(t.Context(), name, []byte(name)))
	}
	for prefix, want := range map[string][]string{"": all, "a": all[:4], "a/": all[:3], "a/2": all[1:3], "b": all[4:5], "c/d/": all[5:], "x/y/": nil} {
		if got := slices.Sorted(maps.Keys(Sizes(t, s, prefix))); !slices.Equal(got, want) {
			t.Errorf("prefix %q gives %q, want %q", prefix, got, want)
		}
	}
	for folder, want := range map[string][]string{"": {"a", "ab", "c"}, "a/": {"2"}, "x/": nil} {
		if got, err := objstore.Folders(t.Context(), s, folder); err != nil || !slices.Equal(got, want) {
			t.Errorf("the folders in %q are %q, %v; want %q", folder, got, err, want)
		}
	}
	stop, calls := errors.New("stop"), 0
	if err := s.List(t.Context(), "", func(objstore.Object) error { calls++; return stop }); err != stop || calls != 1 {
		t.Errorf("a list that its caller stops gives %v after %d calls", err, calls)
	}
}

func checkRefusals(t *testing.T, s objstore.Store) {
	requests := func(ctx context.Context, name string) []error {
		_, err := s.Get(ctx, name, nil, 1)
		return []error{err, s.Put(ctx, name, nil), s.Delete(ctx, name), s.List(ctx, name+"/", func(objstore.Object) error { return nil })}
	}
	for _, name := range []string{"", "..", "../x", "a/../../x", "/x", "a//b", "a/", "./a", "a\x00", "\xff"} {
		for i, err := range requests(t.Context(), name) {
			if !errors.As(err, new(*objstore.Error)) || objstore.Temporary(err) {
				t.Errorf("request %d with the name %q gives %v", i, name, err)
			}
		}
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for i, err := range requests(ended, "x") {
		if !errors.Is(err, context.Canceled) {
			t.Errorf("request %d with a context that has ended gives %v", i, err)
		}
	}
}

// checkConcurrent lets writers empty and fill one folder at the same time.
func checkConcurrent(t *testing.T, s objstore.Store) {
	// rclone removes a folder with its last object, and fails or loses a PUT that runs meanwhile. S3 has
	// no folders, so only the directory store must cope with an empty one.
	if strings.HasPrefix(s.String(), "s3://") {
		if err := s.Put(t.Context(), "deep/folder/stays", []byte{0}); err != nil {
			t.Fatal(err)
		}
	}
	var writers sync.WaitGroup
	for writer := range 4 {
		writers.Go(func() {
			name, data := fmt.Sprint("deep/folder/", writer), bytes.Repeat([]byte{byte(writer)}, 1000)
			for range 10 {
				err := s.Put(t.Context(), name, data)
				got, getErr := s.Get(t.Context(), name, nil, len(data))
				if err = errors.Join(err, getErr, s.Delete(t.Context(), name)); err != nil || !bytes.Equal(got, data) {
					t.Errorf("writer %d has read %d bytes: %v", writer, len(got), err)
					return
				}
			}
		})
	}
	writers.Wait()
}
