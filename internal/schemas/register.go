package schemas

import (
	"math"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/schemas/format"
	"github.com/millrace/millrace/meta"
)

// register adds a version to the subject, unless a live one is equal. It returns that one in each
// mode, so that producers can start while the registry is read-only.
func (d *decision) register() ([]byte, error) {
	b, s, err := d.proposed()
	mode := d.effectiveMode(d.Subject)
	// Some clients send 0 or -1 for no id.
	hasID := err == nil && b.ID != nil && (*b.ID > 0 || (*b.ID == 0 && mode == importMode))
	denied := d.authorize(meta.OpWrite)
	if hasID && mode == importMode {
		denied = d.need(meta.OpAlterConfigs, meta.ACLCluster, meta.ClusterName)
	} else if denied == nil && err == nil {
		denied = d.authorizeReferences(s)
	}
	if denied != nil {
		return nil, denied
	}
	if err != nil {
		return nil, err
	}
	all := d.state.versions(d.Subject)
	var v Version
	if hasID && mode == importMode {
		s.ID = *b.ID
		s.proposed = false // an import keeps its text
		v, err = d.importVersion(s, b.Version, all)
	} else {
		wanted := slices.DeleteFunc(liveOf(all), func(v Version) bool { return (hasID && v.ID != *b.ID) || (b.Version > 0 && v.Number != b.Version) })
		err = errNoEqual
		if len(wanted) > 0 { // a first version is parsed only once
			v, err = d.findEqual(s, wanted, format.UnknownPositions)
		}
		if isNotFound(err) {
			if err = d.checkRegisterMode(mode, hasID); err == nil {
				v, err = d.newVersion(s, b.Version, all)
			}
		}
	}
	if err != nil {
		return nil, err
	}
	return d.appendVersion(room(v.Schema), v), nil
}

func (d *decision) checkRegisterMode(mode string, hasID bool) error {
	switch {
	case mode == importMode:
		return Errorf(NotPermitted, "Subject '%s' is in the mode IMPORT, in which a new schema needs an id. End the import with the mode READWRITE.", d.Subject)
	case mode != readWrite:
		return d.checkWritable()
	case hasID:
		return Errorf(NotPermitted, "Subject '%s' is not in the mode IMPORT, so the request must not have an id.", d.Subject)
	}
	return nil
}

// nextNumber returns the number after all versions.
func (d *decision) nextNumber(all []Version) (int32, error) {
	if len(all) == 0 {
		return 1, nil
	}
	if last := all[len(all)-1].Number; last < math.MaxInt32 {
		return last + 1, nil
	}
	return 0, Errorf(InvalidVersion, "Subject '%s' has the highest possible version.", d.Subject)
}

// newVersion checks a new schema and gives it an id. wanted is the version in the request, if positive.
func (d *decision) newVersion(proposed *Schema, wanted int32, all []Version) (v Version, err error) {
	number, err := d.nextNumber(all)
	if err != nil {
		return v, err
	}
	if wanted > 0 && wanted != number {
		return v, Errorf(InvalidSchema, "The request names version %d, but the next version of the subject '%s' is %d.", wanted, d.Subject, number)
	}
	live := liveOf(all)
	if c := d.effectiveConfig(d.Subject); c.hasRules() || (len(live) > 0 && live[len(live)-1].ruleSet != "") {
		return v, Errorf(InvalidRuleSet, "Subject '%s' has rules from another registry, which a new version would lack. "+
			"Use a new subject, or delete the version or the setting with the rules.", d.Subject)
	}
	p, err := d.parseNew(proposed)
	if err != nil {
		return v, err
	}
	reasons, err := d.incompatibilities(proposed.Type, p, live)
	if err != nil {
		return v, err
	}
	if len(reasons) > 0 {
		return v, Errorf(Incompatible, "Schema being registered is incompatible with an earlier schema for subject '%s' at the level %s: %s",
			d.Subject, d.effectiveConfig(d.Subject).Level, strings.Join(reasons, "; "))
	}
	normalize := d.normalizes()
	s := &Schema{Type: proposed.Type, Text: strings.ToValidUTF8(p.Text(normalize), "\uFFFD"), References: proposed.References, Metadata: proposed.Metadata}
	if normalize {
		s.References = sortedReferences(s.References)
	}
	s.GUID = s.contentGUID()
	if s, err = d.withID(s, all); err != nil {
		return v, err
	}
	v = Version{Schema: s, Subject: d.Subject, Number: number}
	if err := d.store(v, all); err != nil {
		return v, err
	}
	for _, old := range all {
		if old.Deleted && old.ID == v.ID && len(d.state.referrersOf(old.Subject, old.Number)) == 0 {
			d.remove(old)
		}
	}
	return v, nil
}

// withID returns a stored schema that equals s, or else s with the next id.
func (d *decision) withID(s *Schema, all []Version) (*Schema, error) {
	// A soft-deleted version keeps its id, also if another registry has spelled its text. A text
	// with ambiguous positions does not, so that users can replace it.
	deleted := slices.DeleteFunc(slices.Clone(all), func(v Version) bool {
		return !v.Deleted || v.ruleSet != "" || !sameReferences(v.References, s.References) || !v.Metadata.equal(s.Metadata)
	})
	if len(deleted) > 0 {
		if old, err := d.findEqual(s, deleted, format.SamePositions); err == nil {
			return old.Schema, nil
		} else if expired := d.Expired(); expired != nil {
			return nil, expired
		}
	}
	if same := d.state.schemaByGUID(s.GUID, s.sameContent); same != nil {
		return same, nil
	}
	highest, _ := d.state.HighestID()
	if highest == math.MaxInt32 {
		return nil, Errorf(NotPermitted, "The registry has given the highest possible id, %d. Only an import can add schemas.", highest)
	}
	s.ID = highest + 1
	return s, nil
}

// store checks the limits and adds the record of a new version.
func (d *decision) store(v Version, all []Version) error {
	r := versionRecord(v)
	switch size := len(r.Key) + len(r.Value); {
	case size > maxRecord:
		return Errorf(TooLarge, "The schema needs a record of %d bytes, and the limit is %d. Split it with references.", size, maxRecord)
	case len(all) >= maxVersions:
		return Errorf(TooLarge, "Subject '%s' has %d versions, which is the limit. Delete old versions permanently.", d.Subject, len(all))
	}
	d.records = append(d.records, r)
	return d.checkGrowth(v.bytes() + (&entry{Version: v}).ownBytes())
}

// importVersion stores a schema with its id and its text unchanged. number is the version in the
// request, if positive.
func (d *decision) importVersion(s *Schema, number int32, all []Version) (v Version, err error) {
	if stored := d.state.schemaByID(s.ID); stored == nil {
		if _, err := d.parse(s); err != nil {
			return v, err
		}
		s.GUID = s.contentGUID()
	} else if _, err := d.findEqual(s, []Version{{Schema: stored}}, format.UnknownPositions); isNotFound(err) {
		return v, Errorf(NotPermitted, "The id %d belongs to another schema.", s.ID)
	} else if err != nil {
		return v, err
	} else {
		s = stored
	}
	for _, old := range all {
		switch {
		case old.ID == s.ID && !old.Deleted && (number <= 0 || number == old.Number):
			return old, nil
		case old.ID != s.ID && old.Number == number:
			return v, Errorf(NotPermitted, "Version %d of the subject '%s' has the id %d. Delete it permanently first.", number, d.Subject, old.ID)
		}
	}
	if number <= 0 {
		if number, err = d.nextNumber(all); err != nil {
			return v, err
		}
	}
	v = Version{Schema: s, Subject: d.Subject, Number: number}
	return v, d.store(v, all)
}
