package schemas

import (
	"cmp"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/schemas/format"
)

// schemaBody is a schema in a request or in a record.
type schemaBody struct {
	ID         *int32          `json:"id"`
	Version    int32           `json:"version"`
	Type       string          `json:"schemaType"`
	Schema     string          `json:"schema"`
	References []Reference     `json:"references"`
	Metadata   *Metadata       `json:"metadata"`
	RuleSet    json.RawMessage `json:"ruleSet"`
}

// content returns the schema without id and GUID.
func (b *schemaBody) content() *Schema {
	s := &Schema{Type: cmp.Or(b.Type, avro), Text: b.Schema, References: b.References, Metadata: b.Metadata.sorted()}
	if hasContent(b.RuleSet) {
		s.ruleSet = strings.ToValidUTF8(string(b.RuleSet), "\uFFFD")
	}
	return s
}

// proposed returns the body of the request and its schema, whose references name versions by their
// numbers. It parses nothing.
func (d *decision) proposed() (*schemaBody, *Schema, error) {
	b := new(schemaBody)
	if err := decodeBody(d.Body, b); err != nil {
		return nil, nil, err
	}
	s := b.content()
	s.proposed = true
	switch {
	case strings.TrimSpace(s.Text) == "":
		return nil, nil, Errorf(InvalidSchema, `Empty schema: the body needs the field schema, such as {"schema":"{\"type\":\"string\"}"}.`)
	case s.ruleSet != "":
		return nil, nil, Errorf(InvalidRuleSet, "This registry has no rules, so it refuses the field ruleSet. Without its rules a client might not encrypt.")
	case len(s.References) > maxReferences:
		return nil, nil, Errorf(TooLarge, "The schema has %d references, and the limit is %d.", len(s.References), maxReferences)
	}
	if _, err := d.typeOf(s); err != nil {
		return nil, nil, err
	}
	for i := range s.References {
		ref := &s.References[i]
		ref.Subject = strings.TrimPrefix(ref.Subject, ":.:")
		if ref.Name == "" || ref.Subject == "" || (ref.Version < 1 && ref.Version != Latest) {
			return nil, nil, Errorf(InvalidSchema, "Invalid schema: reference %d needs the fields name, subject and version.", i+1)
		}
		if v, found := d.state.version(ref.Subject, ref.Version); found {
			ref.Version = v.Number
		}
		if slices.ContainsFunc(s.References[:i], func(r Reference) bool { return r.Name == ref.Name && r != *ref }) {
			return nil, nil, Errorf(InvalidSchema, "Invalid schema: two references have the name %q.", ref.Name)
		}
	}
	return b, s, nil
}

// normalizes reports whether the request or a setting asks for normalisation.
func (d *decision) normalizes() bool {
	c := d.effectiveConfig(d.Subject)
	return d.Normalize || (c.Normalize != nil && *c.Normalize)
}

// keyOf returns the identity of a schema, without its references and its metadata.
func (d *decision) keyOf(s *Schema, normalize bool) (digest, error) {
	i := 0
	if normalize {
		i = 1
	}
	if known := s.keys[i].Load(); known != nil {
		return *known, nil
	}
	p, err := d.parse(s)
	if err != nil {
		return digest{}, err
	}
	key := p.keys[i]()
	s.keys[i].Store(&key)
	return key, nil
}

var errNoEqual = &Error{SchemaNotFound, "Schema not found"}

// isNotFound reports whether findEqual has found no version for a valid schema.
func isNotFound(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Code == SchemaNotFound
}

// fitOf compares the positions of the messages of two schemas with the same key.
func (d *decision) fitOf(s, stored *Schema) (format.Fit, error) {
	if s.Type != protobuf {
		return format.SamePositions, nil
	}
	p, err := d.parse(s)
	if err != nil {
		return 0, err
	}
	own, ok := p.Schema.(format.Positioned)
	if !ok || !own.HasDisputedPositions() {
		return format.SamePositions, nil
	}
	other, err := d.parse(stored)
	if err != nil {
		return 0, err
	}
	return own.Fit(other.Schema, d.Subject), nil
}

func errOtherPositions(v Version) error {
	return Errorf(SchemaNotFound, "Schema not found: version %d has the same messages, but this client gives the nested ones beside a map other positions. "+
		"Readers would take its records for other messages. Let the client register its schema once, or declare nested messages before maps.", v.Number)
}

// maxBorrowed limits the lists of references with which a schema without references is parsed.
const maxBorrowed = 16

// findEqual returns the highest of the versions that has the schema s, or an error for
// isNotFound. A schema without references or without metadata also equals one that has them. An
// invalid schema is an error, unless a version has the same text. Among versions that differ in the
// positions of their messages the best one wins, if it fits at least as well as least.
func (d *decision) findEqual(s *Schema, versions []Version, least format.Fit) (Version, error) {
	var candidates []Version
	for _, v := range slices.Backward(versions) {
		if v.Type == s.Type && (s.Metadata == nil || s.Metadata.equal(v.Metadata)) && (len(s.References) == 0 || sameReferences(s.References, v.References)) {
			candidates = append(candidates, v)
		}
	}
	if i := slices.IndexFunc(candidates, func(v Version) bool { return v.sameContent(s) }); i >= 0 {
		return candidates[i], nil
	}
	normalize := d.normalizes()
	// forms has the schema with each list of references that was tried, and its key.
	type form struct {
		*Schema
		key digest
		err error
	}
	own := form{Schema: s}
	own.key, own.err = d.keyOf(s, normalize)
	forms := []form{own}
	var best Version
	var bestFit format.Fit
	for _, v := range candidates {
		if v.Text == s.Text {
			return v, nil
		}
		if err := d.Expired(); err != nil {
			return Version{}, err
		}
		i := slices.IndexFunc(forms, func(f form) bool { return sameReferences(f.References, v.References) })
		if i < 0 && len(forms) <= maxBorrowed {
			f := form{Schema: &Schema{Type: s.Type, Text: s.Text, References: v.References, proposed: s.proposed}}
			f.key, f.err = d.keyOf(f.Schema, normalize)
			i, forms = len(forms), append(forms, f)
		}
		if i < 0 || forms[i].err != nil {
			continue
		}
		if key, err := d.keyOf(v.Schema, normalize); err != nil || key != forms[i].key {
			continue
		}
		fit, err := d.fitOf(forms[i].Schema, v.Schema)
		if err != nil || fit == format.SamePositions {
			return v, err
		}
		if best.Schema == nil || fit > bestFit {
			best, bestFit = v, fit
		}
	}
	if best.Schema != nil && bestFit >= least {
		return best, nil
	} else if best.Schema != nil {
		return Version{}, errOtherPositions(best)
	}
	if !slices.ContainsFunc(forms, func(f form) bool { return f.err == nil }) {
		return Version{}, own.err
	}
	return Version{}, errNoEqual
}
