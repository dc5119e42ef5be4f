package schemaleader

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/internal/schemas"
)

func TestARequestThatCouldUndoALaterOneIsNotRepeated(t *testing.T) {
	for op, want := range map[schemas.Op]bool{
		schemas.SetConfig: false, schemas.SetMode: false, schemas.DeleteSubject: false, schemas.LookUp: true, schemas.Register: true,
	} {
		if _, repeated := errors.AsType[retry](uncertain(&schemas.Request{Op: op}, errUnanswered)); repeated != want {
			t.Errorf("the operation %v is repeated: %t, want %t", op, repeated, want)
		}
	}
}
