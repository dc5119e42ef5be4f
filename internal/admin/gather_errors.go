package admin

import (
	"fmt"
	"log/slog"
)

// gatherErrors logs the errors of promhttp.
type gatherErrors struct{ log *slog.Logger }

// Println is the only method that promhttp calls.
func (g gatherErrors) Println(v ...any) {
	g.log.Warn("some metrics are missing", "err", fmt.Sprint(v...))
}
