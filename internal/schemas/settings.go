package schemas

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// config is the setting of a subject or of the registry, as records and responses have it. An empty
// field is inherited.
type config struct {
	Normalize *bool  `json:"normalize,omitempty"`
	Level     string `json:"compatibilityLevel,omitempty"`
	Policy    string `json:"compatibilityPolicy,omitempty"`
	Validate  *bool  `json:"validateNewSchemas,omitempty"`
	// Only records of another registry have rules.
	DefaultRules  json.RawMessage `json:"defaultRuleSet,omitempty"`
	OverrideRules json.RawMessage `json:"overrideRuleSet,omitempty"`
}

var levels = []string{"NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"}

func (c config) check() error {
	switch {
	case c.Level != "" && !slices.Contains(levels, c.Level):
		return Errorf(InvalidConfig, "Invalid compatibility level %.40q. The levels are %s.", c.Level, strings.Join(levels, ", "))
	case c.Policy != "" && c.Policy != "STRICT" && c.Policy != "LENIENT":
		return Errorf(InvalidConfig, "Invalid compatibility policy %.40q. The policies are STRICT and LENIENT.", c.Policy)
	}
	return nil
}

func (c config) hasRules() bool { return hasContent(c.DefaultRules) || hasContent(c.OverrideRules) }

// over returns the config with the fields of base where it has none.
func (c config) over(base config) config {
	c.Normalize = cmp.Or(c.Normalize, base.Normalize)
	c.Level = cmp.Or(c.Level, base.Level)
	c.Policy = cmp.Or(c.Policy, base.Policy)
	c.Validate = cmp.Or(c.Validate, base.Validate)
	if !c.hasRules() {
		c.DefaultRules, c.OverrideRules = base.DefaultRules, base.OverrideRules
	}
	return c
}

// effectiveConfig returns the setting in force for a subject, or the global one for "".
func (d *decision) effectiveConfig(subject string) config {
	own, _ := d.state.config(subject)
	global, _ := d.state.config("")
	defaults := config{Level: cmp.Or(d.DefaultLevel, "BACKWARD")}
	if d.NoValidationByDefault {
		defaults.Validate = new(false)
	}
	return own.over(global).over(defaults)
}

func (d *decision) getConfig() ([]byte, error) {
	if _, has := d.state.config(d.Subject); !has && d.Subject != "" && !d.DefaultToGlobal {
		return nil, Errorf(NoSubjectConfig, "Subject '%s' has no setting of its own. Add defaultToGlobal=true to get the one in force.", d.Subject)
	}
	return marshal(d.effectiveConfig(d.Subject)), nil
}

// unsupportedSettings has the fields of a setting that would have no effect here, with their codes.
func unsupportedSettings() map[string]int {
	return map[string]int{
		"alias": InvalidConfig, "compatibilityGroup": InvalidConfig, "defaultMetadata": InvalidConfig, "overrideMetadata": InvalidConfig,
		"validateFields": InvalidConfig, "defaultRuleSet": InvalidRuleSet, "overrideRuleSet": InvalidRuleSet,
	}
}

// setConfig changes the fields that the request has, and returns them.
func (d *decision) setConfig() ([]byte, error) {
	var change struct {
		Normalize *bool  `json:"normalize,omitempty"`
		Level     string `json:"compatibility,omitempty"`
		Policy    string `json:"compatibilityPolicy,omitempty"`
		Validate  *bool  `json:"validateNewSchemas,omitempty"`
	}
	var fields map[string]json.RawMessage
	if err := cmp.Or(decodeBody(d.Body, &change), decodeBody(d.Body, &fields)); err != nil {
		return nil, err
	}
	unsupported := unsupportedSettings()
	for _, name := range slices.Sorted(maps.Keys(unsupported)) {
		if hasContent(fields[name]) {
			return nil, Errorf(unsupported[name],
				"This registry does not support the setting %s. It has compatibility, compatibilityPolicy, normalize and validateNewSchemas.", name)
		}
	}
	change.Level, change.Policy = strings.ToUpper(change.Level), strings.ToUpper(change.Policy)
	c := config{Normalize: change.Normalize, Level: change.Level, Policy: change.Policy, Validate: change.Validate}
	if c.Normalize == nil && c.Validate == nil && c.Level == "" && c.Policy == "" {
		return nil, Errorf(InvalidConfig, `The body changes nothing. It needs a field such as {"compatibility":"BACKWARD"}.`)
	}
	if err := c.check(); err != nil {
		return nil, err
	}
	old, has := d.state.config(d.Subject)
	if err := d.checkNewSetting(has); err != nil {
		return nil, err
	}
	d.records = append(d.records, Record{Key: key{Kind: configKind, Subject: d.Subject}.encode(), Value: marshal(c.over(old))})
	return marshal(change), nil
}

// checkNewSetting checks the limits for a subject that does not have such a setting yet.
func (d *decision) checkNewSetting(has bool) error {
	if has || d.Subject == "" {
		return nil
	}
	return d.checkGrowth(entryBytes + len(d.Subject))
}

// deleteConfig returns the setting that was in force.
func (d *decision) deleteConfig() ([]byte, error) {
	if _, has := d.state.config(d.Subject); has {
		d.records = d.state.tombstones(key{Kind: configKind, Subject: d.Subject})
	} else if d.Subject != "" {
		return nil, subjectNotFound(d.Subject)
	}
	return marshal(d.effectiveConfig(d.Subject)), nil
}

// The modes.
const (
	readWrite        = "READWRITE"
	readOnly         = "READONLY"
	readOnlyOverride = "READONLY_OVERRIDE" // as the global mode, it also overrides those of subjects
	importMode       = "IMPORT"
)

// modeBody is a mode in a request, a response or a record.
type modeBody struct {
	Mode string `json:"mode"`
}

func checkMode(mode string) error {
	if !slices.Contains([]string{readWrite, readOnly, readOnlyOverride, importMode}, mode) {
		return Errorf(InvalidMode, "Invalid mode %.40q. The modes are READWRITE, READONLY, READONLY_OVERRIDE and IMPORT.", mode)
	}
	return nil
}

// effectiveMode returns the mode in force for a subject, or the global one for "".
func (d *decision) effectiveMode(subject string) string {
	global := d.state.mode("")
	if global == readOnlyOverride {
		return global
	}
	return cmp.Or(d.state.mode(subject), global, readWrite)
}

func (d *decision) checkWritable() error {
	if mode := d.effectiveMode(d.Subject); mode == readOnly || mode == readOnlyOverride {
		return Errorf(NotPermitted, "Subject '%s' is in the mode %s. Set the mode READWRITE first.", d.Subject, mode)
	}
	return nil
}

func (d *decision) getMode() ([]byte, error) {
	if d.state.mode(d.Subject) == "" && d.Subject != "" && !d.DefaultToGlobal {
		return nil, Errorf(NoSubjectMode, "Subject '%s' has no mode of its own. Add defaultToGlobal=true to get the one in force.", d.Subject)
	}
	return marshal(modeBody{d.effectiveMode(d.Subject)}), nil
}

func (d *decision) setMode() ([]byte, error) {
	var b modeBody
	if err := decodeBody(d.Body, &b); err != nil {
		return nil, err
	}
	b.Mode = strings.ToUpper(b.Mode)
	if err := cmp.Or(checkMode(b.Mode), d.checkNewSetting(d.state.mode(d.Subject) != "")); err != nil {
		return nil, err
	}
	if b.Mode == importMode && !d.Force && d.effectiveMode(d.Subject) != importMode && d.scopeHasVersions() {
		return nil, Errorf(NotPermitted, "The mode IMPORT needs an empty registry or subject, because ids may collide. Add force=true to set it anyway.")
	}
	d.records = append(d.records, Record{Key: key{Kind: modeKind, Subject: d.Subject}.encode(), Value: marshal(b)})
	return marshal(b), nil
}

// scopeHasVersions reports whether the subject, or without one the registry, has live versions.
func (d *decision) scopeHasVersions() bool {
	if d.Subject != "" {
		return slices.ContainsFunc(d.state.versions(d.Subject), isLive)
	}
	return slices.ContainsFunc(d.state.listSubjects(""), func(s listed) bool { return !s.deleted })
}

// deleteMode returns the mode that was removed.
func (d *decision) deleteMode() ([]byte, error) {
	mode := d.state.mode(d.Subject)
	if mode != "" {
		d.records = d.state.tombstones(key{Kind: modeKind, Subject: d.Subject})
	} else if d.Subject != "" {
		return nil, subjectNotFound(d.Subject)
	}
	return marshal(modeBody{cmp.Or(mode, readWrite)}), nil
}
