package quorum

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
)

// raftPanic is the value with which Raft panics if its log is inconsistent.
type raftPanic string

func (p raftPanic) Error() string { return string(p) }

// storageError wraps a disk error that passes through Raft. Raft panics with it.
type storageError struct{ err error }

func (e *storageError) Error() string { return e.err.Error() }
func (e *storageError) Unwrap() error { return e.err }

// raftLogger writes Raft's log messages. Its messages about elections get the level Debug, because
// the voter logs each change of the leader itself.
type raftLogger struct{ log *slog.Logger }

func (l raftLogger) write(level slog.Level, text func() string) {
	if l.log.Enabled(context.Background(), level) {
		l.log.Log(context.Background(), level, "raft", "text", text())
	}
}

func (l raftLogger) print(level slog.Level, v []any) {
	l.write(level, func() string { return fmt.Sprint(v...) })
}

func (l raftLogger) printf(level slog.Level, format string, v []any) {
	l.write(level, func() string {
		args := slices.Clone(v)
		for i, arg := range args {
			if n, ok := arg.(uint64); ok {
				args[i] = raftNumber(n)
			}
		}
		return fmt.Sprintf(format, args...)
	})
}

// raftNumber is an argument of a log message. Raft prints the ids of members with %x, and no other
// numbers. Operators know a member by its node id, which is another number.
type raftNumber uint64

func (n raftNumber) Format(f fmt.State, verb rune) {
	if verb == 'x' {
		fmt.Fprint(f, "node ", nodeID(uint64(n)))
	} else {
		fmt.Fprintf(f, fmt.FormatString(f, verb), uint64(n))
	}
}

func (l raftLogger) Debug(v ...any)                   { l.print(slog.LevelDebug, v) }
func (l raftLogger) Debugf(format string, v ...any)   { l.printf(slog.LevelDebug, format, v) }
func (l raftLogger) Info(v ...any)                    { l.print(slog.LevelDebug, v) }
func (l raftLogger) Infof(format string, v ...any)    { l.printf(slog.LevelDebug, format, v) }
func (l raftLogger) Warning(v ...any)                 { l.print(slog.LevelWarn, v) }
func (l raftLogger) Warningf(format string, v ...any) { l.printf(slog.LevelWarn, format, v) }
func (l raftLogger) Error(v ...any)                   { l.print(slog.LevelError, v) }
func (l raftLogger) Errorf(format string, v ...any)   { l.printf(slog.LevelError, format, v) }
func (l raftLogger) Fatal(v ...any)                   { panic(raftPanic(fmt.Sprint(v...))) }
func (l raftLogger) Fatalf(format string, v ...any)   { panic(raftPanic(fmt.Sprintf(format, v...))) }
func (l raftLogger) Panic(v ...any)                   { panic(raftPanic(fmt.Sprint(v...))) }
func (l raftLogger) Panicf(format string, v ...any)   { panic(raftPanic(fmt.Sprintf(format, v...))) }
