package concurrent

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestEachKeepsItsLimitAndStopsAfterAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := make([]int, 5)
		err := Each(len(calls), 2, func(i int) error {
			time.Sleep(time.Duration(i+1) * time.Second)
			calls[i]++
			if i == 1 {
				return io.EOF
			}
			return nil
		})
		if !errors.Is(err, io.EOF) || !slices.Equal(calls, []int{1, 1, 1, 0, 0}) {
			t.Fatal(err, calls)
		}
	})
}

func TestNotificationsBeforeAWaitCountAsOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		s := NewSignal()
		s.Notify()
		s.Notify()
		got := []bool{s.Wait(ctx, nil), s.Wait(ctx, time.After(time.Second)), s.Sleep(ctx, time.Second), s.Sleep(ctx, time.Hour)}
		if !slices.Equal(got, []bool{true, false, true, false}) {
			t.Fatal(got)
		}
	})
}
