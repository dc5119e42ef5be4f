package backup

import (
	"errors"
	"io/fs"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/storage/objstore/storetest"
)

func TestARefusedStateIsNotDamaged(t *testing.T) {
	t.Parallel()
	for _, refusal := range []error{&objstore.Error{Problem: "403", Denied: true}, &objstore.Error{Problem: "archived"}, fs.ErrPermission} {
		n, s := serve(t, t.TempDir()), newSite(t, true)
		n.create("t", 1)
		n.write("t", 0, "a=1")
		first := s.save(n, new(week))
		n.trim("t", 1)
		s.save(n, nil)
		refused, files := s.names(statesFolder)[0], s.names(recordsName)
		s.bucket.SetHook(func(kind storetest.Kind, name string) error {
			if kind == storetest.Get && name == refused {
				return refusal
			}
			return nil
		})
		saved := s.save(n, nil)
		verified, l := s.verify(), s.list()
		_, restoreErr := s.restoreAt(first.Moment)
		_, usesErr := ReadUses(t.Context(), s.bucket.of(first.ClusterID))
		for i, err := range []error{saved.Refused, verified.Refused, l.Refused, restoreErr, usesErr} {
			if !errors.Is(err, refusal) || isProblem(err) {
				t.Errorf("%v: call %d reports %v", refusal, i, err)
			}
		}
		damaged := slices.Concat(saved.Damaged, verified.Damaged, l.Damaged)
		if len(damaged) > 0 || len(l.States) != 2 || !slices.Equal(s.names(recordsName), files) {
			t.Errorf("%v: %q are damaged, the list is %+v, and %v are left of %v", refusal, damaged, l, s.names(recordsName), files)
		}
	}
}
