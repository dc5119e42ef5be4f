package fuzz

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/fuzz/blind"
	"github.com/millrace/millrace/internal/testing/effort"
)

func FuzzValidBatches(f *testing.F) {
	f.Add([]byte("any bytes"))
	blind.Fuzz(f, ValidBatches)
}

func TestEveryReaderAgreesOnValidBatches(t *testing.T) {
	effort.Costly(t)
	seed := effort.Seed(t)
	for i := range effort.Pick(60, 3000) {
		ValidBatches(t, fmt.Append(nil, seed, i))
	}
}
