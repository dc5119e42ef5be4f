package broker

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"

	"github.com/millrace/millrace/internal/base/loglevel"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// A node has the loggers root and events. Their levels are in the memory of the node until the next
// start, as in Kafka. So the node that a client asks changes them, and the controller has no part in
// that.

// loggerSource is DYNAMIC_BROKER_LOGGER_CONFIG.
const loggerSource config.Source = 6

// loggers changes the levels of the log of a node for clients.
type loggers struct {
	node   int32
	byName map[string]logger
}

type logger struct {
	log     *slog.Logger
	level   *slog.LevelVar // level of the field log
	initial slog.Level
}

// newLoggers adds the logger for events to the root logger of a node, which must be adjustable.
func newLoggers(node int32, root *slog.Logger) loggers {
	of := func(log *slog.Logger, level *slog.LevelVar) logger { return logger{log, level, level.Level()} }
	return loggers{node, map[string]logger{loglevel.Root: of(loglevel.Adjustable(root)), loglevel.Events: of(loglevel.Branch(root))}}
}

// entries returns the loggers for DescribeConfigs.
func (l *loggers) entries() (all []config.Entry) {
	for _, name := range slices.Sorted(maps.Keys(l.byName)) {
		all = append(all, config.Entry{Name: name, Value: loglevel.Name(l.byName[name].level.Level()), Source: loggerSource})
	}
	return all
}

// alter applies the changes of loggers in a request. It returns their results by the index
// of the resource. A request that is handled again, for another controller, changes nothing more.
func (l *loggers) alter(c *call, req *wire.IncrementalAlterConfigsRequest) map[int]meta.ResourceResult {
	if c.loggers != nil {
		return c.loggers
	}
	times := map[string]int{}
	for i := range req.Resources {
		if r := &req.Resources[i]; r.ResourceType == brokerLoggerResource {
			times[r.ResourceName]++
		}
	}
	results := map[int]meta.ResourceResult{}
	for i := range req.Resources {
		r := &req.Resources[i]
		if r.ResourceType != brokerLoggerResource {
			continue
		}
		result := meta.ResourceResult{Resource: resourceOf(r.ResourceType, r.ResourceName)}
		if code := c.mayConfigure(meta.OpAlterConfigs, r.ResourceType, r.ResourceName); code != wire.None {
			result.Code = code
		} else if times[r.ResourceName] > 1 {
			result.Code, result.Message = wire.InvalidRequest, "Each resource must appear at most once."
		} else if levels, err := l.requestedLevels(r); err != nil {
			result.Code, result.Message = err.code, err.text
		} else if c.client.node && !c.trusted {
			result.Code, result.Message = wire.InvalidRequest, "The request was sent to another node than "+r.ResourceName+"."
		} else if !req.ValidateOnly {
			for name, level := range levels {
				l.byName[name].set(name, level, c.caller.Principal)
			}
		}
		results[i] = result
	}
	c.loggers = results
	return results
}

// requestedLevels returns the new level of each logger that a resource names. The messages are Kafka's.
func (l *loggers) requestedLevels(r *wire.IncrementalAlterConfigsRequestResource) (map[string]slog.Level, *refusal) {
	id, err := strconv.ParseInt(r.ResourceName, 10, 32)
	switch {
	case err != nil:
		return nil, &refusal{wire.InvalidRequest, "Node id must be an integer, but it is: " + r.ResourceName}
	case int32(id) != l.node:
		return nil, &refusal{wire.InvalidRequest, fmt.Sprintf("Unexpected node id. Expected %d, but received %d", l.node, id)}
	}
	levels, named := map[string]slog.Level{}, map[string]bool{}
	for _, s := range r.Configs {
		if named[s.Name] {
			return nil, &refusal{wire.InvalidRequest, "Error due to duplicate config keys"}
		}
		named[s.Name] = true
	}
	for _, s := range r.Configs {
		target, exists := l.byName[s.Name]
		level, known := loglevel.Parse(s.Value.Value)
		switch op := meta.ConfigOp(s.ConfigOperation); {
		case op == meta.AppendConfig:
			return nil, &refusal{wire.InvalidRequest, "APPEND operation is not allowed for the BROKER_LOGGER resource"}
		case op == meta.SubtractConfig:
			return nil, &refusal{wire.InvalidRequest, "SUBTRACT operation is not allowed for the BROKER_LOGGER resource"}
		case op != meta.SetConfig && op != meta.DeleteConfig:
			return nil, &refusal{wire.InvalidRequest, fmt.Sprintf("Unknown operation type %d is not allowed for the BROKER_LOGGER resource", s.ConfigOperation)}
		case op == meta.SetConfig && !s.Value.Valid:
			return nil, &refusal{wire.InvalidRequest, "Null value not supported for : " + s.Name}
		case !exists:
			return nil, &refusal{wire.InvalidConfig, fmt.Sprintf("Logger %s does not exist!", s.Name)}
		case op == meta.DeleteConfig && s.Name == loglevel.Root:
			return nil, &refusal{wire.InvalidRequest, "Removing the log level of the root logger is not allowed"}
		case op == meta.DeleteConfig:
			level = target.initial
		case !known:
			return nil, &refusal{wire.InvalidConfig,
				fmt.Sprintf("Cannot set the log level of %s to %s as it is not a supported log level. Valid log levels are %s",
					s.Name, s.Value.Value, loglevel.Names)}
		}
		levels[s.Name] = level
	}
	return levels, nil
}

// set changes the level. It logs the change under the lower one of the two levels.
func (l logger) set(name string, level slog.Level, principal string) {
	was := l.level.Level()
	if level == was {
		return
	}
	l.level.Set(min(was, level))
	l.log.Warn("the log level is changed until the next start", "logger", name, "from", loglevel.Name(was), "to", loglevel.Name(level), "principal", principal)
	l.level.Set(level)
}

// changesOnlyLoggers reports whether a request needs no controller, although its API may.
func (c *call) changesOnlyLoggers() bool {
	var req wire.IncrementalAlterConfigsRequest
	return req.Decode(c.header.Version, c.body) == nil && onlyLoggers(&req)
}

func onlyLoggers(req *wire.IncrementalAlterConfigsRequest) bool {
	return !slices.ContainsFunc(req.Resources, func(r wire.IncrementalAlterConfigsRequestResource) bool {
		return r.ResourceType != brokerLoggerResource
	})
}

// withOwnLoggers applies the changes of loggers in a request that the controller has handled. It
// returns the response with their results.
func (c *call) withOwnLoggers(response []byte) []byte {
	var req wire.IncrementalAlterConfigsRequest
	var resp wire.IncrementalAlterConfigsResponse
	body := len(wire.AppendResponseHeader(nil, c.header.Key, c.header.Version, 0))
	if len(response) < body || req.Decode(c.header.Version, c.body) != nil ||
		resp.Decode(c.header.Version, response[body:]) != nil || len(resp.Responses) != len(req.Resources) {
		return response // the controller has refused the whole request
	}
	for i, r := range c.node.logger.alter(c, &req) {
		resp.Responses[i].ErrorCode, resp.Responses[i].ErrorMessage = r.Code, wire.StrOrNull(r.Message)
	}
	return resp.Append(c.header.Version, response[:body:body])
}
