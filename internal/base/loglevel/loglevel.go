// Package loglevel lets the level of a log change at run time, with the names of Kafka's levels.
package loglevel

import (
	"context"
	"log/slog"
)

// The names of the loggers.
const (
	Root   = "root" // Kafka has it, too
	Events = "events"
)

// Bulk is the context for lines that come by the thousand. The log may block such a call until its
// reader has caught up, so the caller needs a goroutine of its own.
var Bulk = context.WithValue(context.Background(), bulkKey{}, true)

type bulkKey struct{}

// Names lists the levels as Kafka does in its messages.
const Names = "DEBUG, ERROR, FATAL, INFO, TRACE, WARN"

// levels is in ascending order.
var levels = [...]struct {
	name  string
	level slog.Level
}{
	{"TRACE", slog.LevelDebug - 4},
	{"DEBUG", slog.LevelDebug},
	{"INFO", slog.LevelInfo},
	{"WARN", slog.LevelWarn},
	{"ERROR", slog.LevelError},
	{"FATAL", slog.LevelError + 4},
}

// Parse returns the level with that name, which is in upper case as in Kafka.
func Parse(name string) (level slog.Level, ok bool) {
	for _, l := range levels {
		if l.name == name {
			return l.level, true
		}
	}
	return 0, false
}

// Name returns the name of the lowest level that a log with this level writes.
func Name(level slog.Level) string {
	for _, l := range levels {
		if l.level >= level {
			return l.name
		}
	}
	return levels[len(levels)-1].name
}

// Adjustable returns a logger that writes to log, and the variable with its level. The level begins
// as that of log. A logger that is adjustable already keeps its variable.
func Adjustable(log *slog.Logger) (*slog.Logger, *slog.LevelVar) {
	if h, ok := log.Handler().(handler); ok {
		return log, h.level
	}
	level := new(slog.LevelVar)
	for _, l := range levels {
		level.Set(l.level)
		if log.Enabled(context.Background(), l.level) {
			break
		}
	}
	return slog.New(handler{log.Handler(), level}), level
}

// Branch returns a logger that writes to the same place as log, and the variable with its own level.
// That level begins as the present one of log.
func Branch(log *slog.Logger) (*slog.Logger, *slog.LevelVar) {
	log, present := Adjustable(log)
	level := new(slog.LevelVar)
	level.Set(present.Level())
	return slog.New(handler{log.Handler(), level}), level
}

// handler replaces the level of another handler. That works because a slog.Logger asks only Enabled
// of its own handler.
type handler struct {
	slog.Handler
	level *slog.LevelVar
}

func (h handler) Enabled(_ context.Context, level slog.Level) bool { return level >= h.level.Level() }

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs), h.level}
}

func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.level}
}
