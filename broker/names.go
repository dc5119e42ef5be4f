package broker

import (
	"github.com/millrace/millrace/internal/capacity"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/node/diagnosis"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/node/telemetry"
	"github.com/millrace/millrace/internal/recorder"
	"github.com/millrace/millrace/internal/vfs"
)

// FS is the file system of a node.
type FS = vfs.FS

// Config is the configuration of a node. Options.Properties creates one.
type Config = config.Config

// Names for what the methods of Config return.
type (
	Listener      = config.Listener
	AdminListener = config.Admin
	SchemasConfig = config.Schemas
	Voter         = config.Voter
	Authorizer    = config.Authorizer   // settings for the permissions of clients
	Durability    = config.Durability   // when a record counts as stored
	ConfigEntry   = config.Entry        // a setting with its value
	ConfigSynonym = config.EntrySynonym // another place where a setting has a value
	ConfigSource  = config.Source       // place that a value comes from
	ConfigType    = config.Type         // the type of a value
)

// Names for the arguments and results of View.Observe, View.GroupsInTime, View.Phases and
// View.SlowCounts.
type (
	ReportSaturatedDisk = observe.SaturatedDisk
	ReportDiskWork      = observe.DiskWork
	ReportLoad          = observe.Load
	ReportDiskCounts    = observe.DiskCounts
	ReportQuery         = observe.Query
	Report              = observe.Report
	ReportNode          = observe.Node
	ReportDirectory     = observe.Directory
	ReportRefusal       = observe.Refusal
	ReportDemotion      = observe.Demotion
	ReportCompaction    = observe.Compaction
	ReportStuckLog      = observe.StuckLog
	ReportStuckCause    = observe.CompactionCause
	ReportRebalancing   = observe.RebalancingGroup
	ReportLimit         = capacity.Use
	ReportLink          = observe.Link
	ReportPath          = observe.Path
	DemotionOrder       = observe.DemotionOrder
	DemotionResult      = observe.DemotionResult
	ReportScrub         = observe.Scrub
	ReportScrubFinding  = observe.ScrubFinding
	ReportScrubOrder    = observe.ScrubOrder
	ReportTopic         = observe.Topic
	ReportClient        = observe.Client
	ReportRecord        = observe.Record
	ReportTraffic       = observe.Traffic
	ReportGroup         = observe.Group
	ReportGroupTopic    = observe.GroupTopic
	ReportCommitted     = observe.Committed
	ReportBucket        = observe.Bucket
	ReportBacklog       = observe.Backlog
	ReportLoss          = observe.Loss
	ReportBackup        = observe.Backup
	LagFlow             = observe.Flow
	LagPoint            = observe.LagPoint
	LagProgress         = observe.Progress
	LagTrend            = observe.Trend
	SlowRequest         = recorder.Slow
	SlowOccupant        = recorder.Occupant
	SlowTotals          = recorder.Totals
	Pause               = recorder.Pause
	Phase               = recorder.Phase
	PhaseTimes          = recorder.Phases
	PhaseCounts         = recorder.Counts
	LatencyStep         = recorder.Step
)

// Names for Report.Events.
type (
	ReportEvents = observe.Events
	EventFilter  = events.Filter
	Event        = events.Event
	EventKind    = events.Kind
	EventObject  = events.Object
	EventClient  = events.Client
)

// Names for Report.Telemetry and for the result of View.Telemetry.
type (
	TelemetryRow        = diagnosis.Row
	TelemetryClient     = diagnosis.Client
	TelemetrySource     = diagnosis.Source
	TelemetryVerdict    = diagnosis.Cause
	TelemetryStats      = telemetry.Stats
	TelemetryReported   = telemetry.Reported
	TelemetrySeries     = telemetry.Series
	TelemetrySeriesKind = telemetry.Kind
)
