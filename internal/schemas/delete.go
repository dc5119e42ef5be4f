package schemas

import (
	"slices"
	"strconv"
)

// remove adds the records that delete a version permanently.
func (d *decision) remove(v Version) {
	d.records = append(d.records, d.state.tombstones(key{schemaKind, v.Subject, v.Number})...)
}

// checkUnreferenced refuses to delete a version that another one needs. A soft-deleted schema is still
// served by its id, so it needs its references until it is deleted permanently.
func (d *decision) checkUnreferenced(v Version) error {
	for _, r := range d.state.referrersOf(v.Subject, v.Number) {
		if (r.Deleted && !d.Permanent) || (d.Op == DeleteSubject && r.Subject == d.Subject) {
			continue
		}
		by := "a schema"
		if d.sees(r.Subject) {
			by = "version " + strconv.Itoa(int(r.Number)) + " of the subject '" + r.Subject + "'"
		}
		if r.Deleted {
			by += ", which is only soft-deleted,"
		}
		return Errorf(Referenced, "Version %d of the subject '%s' cannot be deleted, because %s with the id %d refers to it.", v.Number, v.Subject, by, r.ID)
	}
	return nil
}

func (d *decision) deleteSubject() ([]byte, error) {
	all := d.state.versions(d.Subject)
	if len(all) == 0 {
		return nil, subjectNotFound(d.Subject)
	}
	if err := d.checkWritable(); err != nil {
		return nil, err
	}
	deleted := liveOf(all)
	switch {
	case d.Permanent && len(deleted) > 0:
		return nil, Errorf(SubjectNotSoftDeleted, "Subject '%s' must be soft-deleted first: send the request without permanent=true.", d.Subject)
	case d.Permanent:
		deleted = all
	case len(deleted) == 0:
		return nil, Errorf(SubjectSoftDeleted, "Subject '%s' is already soft-deleted. Add permanent=true to delete it permanently.", d.Subject)
	}
	for _, v := range deleted {
		if err := d.checkUnreferenced(v); err != nil {
			return nil, err
		}
	}
	if !d.Permanent {
		// The record replaces earlier ones of its kind, so it covers their versions, too.
		value := newObject(nil).text("subject", d.Subject).number("version", all[len(all)-1].Number).end()
		d.records = append(d.records, Record{Key: key{Kind: deleteSubjectKind, Subject: d.Subject}.encode(), Value: value})
		return marshalList(numbersOf(deleted)), nil
	}
	// The first version goes last, so that a repetition can complete a delete that a failure has cut.
	if _, has := d.state.config(d.Subject); has {
		d.records = append(d.records, d.state.tombstones(key{Kind: configKind, Subject: d.Subject})...)
	}
	if d.state.mode(d.Subject) != "" {
		d.records = append(d.records, d.state.tombstones(key{Kind: modeKind, Subject: d.Subject})...)
	}
	for _, v := range slices.Backward(deleted) {
		d.remove(v)
	}
	return marshalList(numbersOf(deleted)), nil
}

func (d *decision) deleteVersion() ([]byte, error) {
	all := d.state.versions(d.Subject)
	if len(all) == 0 {
		return nil, subjectNotFound(d.Subject)
	}
	v, found := d.state.version(d.Subject, d.Version)
	if d.Version == Latest && (d.Permanent || !found) {
		v, found = all[len(all)-1], true
	}
	if !found {
		return nil, versionNotFound(d.Version)
	}
	if err := d.checkWritable(); err != nil {
		return nil, err
	}
	switch {
	case d.Permanent && !v.Deleted:
		return nil, Errorf(VersionNotSoftDeleted, "Version %d of the subject '%s' must be soft-deleted first: send the request without permanent=true.",
			v.Number, d.Subject)
	case !d.Permanent && v.Deleted:
		return nil, Errorf(VersionSoftDeleted, "Version %d of the subject '%s' is already soft-deleted. Add permanent=true to delete it permanently.",
			v.Number, d.Subject)
	}
	if err := d.checkUnreferenced(v); err != nil {
		return nil, err
	}
	if d.Permanent {
		d.remove(v)
	} else {
		v.Deleted = true
		d.records = append(d.records, versionRecord(v))
	}
	return marshal(v.Number), nil
}
