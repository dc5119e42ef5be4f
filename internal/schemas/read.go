package schemas

import (
	"slices"

	"github.com/millrace/millrace/internal/schemas/format"
)

// shows reports whether the parameters deleted and deletedOnly select a version or a subject.
func (d *decision) shows(deleted bool) bool {
	if deleted {
		return d.Deleted || d.DeletedOnly
	}
	return !d.DeletedOnly
}

// page applies the parameters offset and limit.
func page[T any](q *Request, all []T) []T {
	all = all[min(max(q.Offset, 0), len(all)):]
	if q.Limit > 0 {
		all = all[:min(q.Limit, len(all))]
	}
	return all
}

// textOf returns the text of a schema in the format of the request. A schema that cannot be parsed
// keeps its text.
func (d *decision) textOf(s *Schema) string {
	if d.Serialized && s.Type == protobuf {
		if p, err := d.parse(s); err == nil {
			if text, ok := p.Serialized(); ok {
				return text
			}
		}
	}
	return s.Text
}

// room returns an empty buffer for the response with a schema.
func room(s *Schema) []byte { return make([]byte, 0, 256+len(s.Text)+len(s.Text)/3) }

func (d *decision) appendVersion(dst []byte, v Version) []byte {
	o := newObject(dst).text("subject", v.Subject).number("version", v.Number).number("id", v.ID).guid(v.GUID)
	o = o.text("schemaType", v.Type).parts(v.Schema).text("schema", d.textOf(v.Schema))
	if v.Deleted {
		o = o.raw("deleted", "true")
	}
	return o.end()
}

// getSchema finds a schema by its id or its GUID, also if all its versions are soft-deleted.
func (d *decision) getSchema() ([]byte, error) {
	var s *Schema
	if d.Op == GetByGUID {
		if s = d.state.schemaByGUID(d.GUID, func(*Schema) bool { return true }); s == nil {
			return nil, Errorf(SchemaNotFound, "Schema %s not found", d.GUID)
		}
	} else if s = d.state.schemaByID(d.ID); s == nil {
		return nil, Errorf(SchemaNotFound, "Schema %d not found", d.ID)
	}
	if d.Bare {
		return []byte(d.textOf(s)), nil
	}
	o := newObject(room(s)).number("id", s.ID).guid(s.GUID).text("schemaType", s.Type).parts(s).text("schema", d.textOf(s))
	if d.FetchMaxID {
		highest, _ := d.state.HighestID()
		o = o.number("maxId", highest)
	}
	return o.end(), nil
}

// listUses lists the subjects or the versions that have an id.
func (d *decision) listUses() ([]byte, error) {
	versions := d.state.versionsWithID(d.ID)
	if len(versions) == 0 {
		return nil, Errorf(SchemaNotFound, "Schema %d not found", d.ID)
	}
	type use struct {
		Subject string `json:"subject"`
		Version int32  `json:"version"`
	}
	var uses []use
	var names []string
	for _, v := range versions {
		if d.shows(v.Deleted) && d.sees(v.Subject) {
			uses, names = append(uses, use{v.Subject, v.Number}), append(names, v.Subject)
		}
	}
	if d.Op == ListSubjectsOfID {
		return marshalList(page(d.Request, slices.Compact(names))), nil
	}
	return marshalList(page(d.Request, uses)), nil
}

func (d *decision) listSubjects() ([]byte, error) {
	var names []string
	for _, s := range d.state.listSubjects(d.Subject) {
		if d.shows(s.deleted) && d.sees(s.name) {
			names = append(names, s.name)
		}
	}
	names = page(d.Request, names)
	size := 0
	for _, name := range names {
		size += len(name) + 3
	}
	if size > MaxResponse {
		return nil, errLongList()
	}
	return marshalList(names), nil
}

func errLongList() error {
	return Errorf(TooLarge, "The list has more than %d MiB. Read it in parts, with the parameters offset and limit or with subjectPrefix.", MaxResponse>>20)
}

func (d *decision) listSchemas() ([]byte, error) {
	var all []Version
	for _, s := range d.state.listSubjects(d.Subject) {
		if d.Limit > 0 && len(all)-d.Limit >= d.Offset {
			break
		}
		if versions := d.shownVersions(s.name); len(versions) > 0 && d.sees(s.name) {
			if d.LatestOnly {
				versions = versions[len(versions)-1:]
			}
			all = append(all, versions...)
		}
	}
	body := []byte("[")
	for i, v := range page(d.Request, all) {
		if i > 0 {
			body = append(body, ',')
		}
		if body = d.appendVersion(body, v); len(body) > MaxResponse {
			return nil, errLongList()
		}
		if err := d.Expired(); err != nil {
			return nil, err
		}
	}
	return append(body, ']'), nil
}

func (d *decision) shownVersions(subject string) []Version {
	return slices.DeleteFunc(d.state.versions(subject), func(v Version) bool { return !d.shows(v.Deleted) })
}

func isLive(v Version) bool { return !v.Deleted }

func liveOf(versions []Version) []Version {
	return slices.DeleteFunc(slices.Clone(versions), func(v Version) bool { return v.Deleted })
}

func numbersOf(versions []Version) (numbers []int32) {
	for _, v := range versions {
		numbers = append(numbers, v.Number)
	}
	return numbers
}

// checkSubjectExists returns an error for a subject without versions. Soft-deleted ones count only
// if the request asks for them.
func (d *decision) checkSubjectExists() error {
	if all := d.state.versions(d.Subject); len(all) == 0 || (!d.shows(true) && !slices.ContainsFunc(all, isLive)) {
		return subjectNotFound(d.Subject)
	}
	return nil
}

func (d *decision) listVersions() ([]byte, error) {
	if err := d.checkSubjectExists(); err != nil {
		return nil, err
	}
	return marshalList(page(d.Request, numbersOf(d.shownVersions(d.Subject)))), nil
}

// namedVersion returns the version that the request names.
func (d *decision) namedVersion() (Version, error) {
	v, found := d.state.version(d.Subject, d.Version)
	if found && (!v.Deleted || d.Deleted) {
		return v, nil
	}
	if err := d.checkSubjectExists(); err != nil {
		return v, err
	}
	return v, versionNotFound(d.Version)
}

func (d *decision) getVersion() ([]byte, error) {
	v, err := d.namedVersion()
	switch {
	case err != nil:
		return nil, err
	case d.Bare:
		return []byte(d.textOf(v.Schema)), nil
	}
	return d.appendVersion(room(v.Schema), v), nil
}

// getByMetadata returns the latest version whose metadata has the properties of the request.
func (d *decision) getByMetadata() ([]byte, error) {
	if err := d.checkSubjectExists(); err != nil {
		return nil, err
	}
	for _, v := range slices.Backward(d.shownVersions(d.Subject)) {
		if v.Metadata.has(d.Properties) {
			return d.appendVersion(room(v.Schema), v), nil
		}
	}
	return nil, errNoEqual
}

func (d *decision) listReferrers() ([]byte, error) {
	v, found := d.state.version(d.Subject, d.Version)
	if !found {
		_, err := d.namedVersion()
		return nil, err
	}
	var ids []int32
	for _, r := range d.state.referrersOf(v.Subject, v.Number) {
		if d.shows(r.Deleted) {
			ids = append(ids, r.ID)
		}
	}
	slices.Sort(ids)
	return marshalList(page(d.Request, slices.Compact(ids))), nil
}

// lookUp finds the version of the subject that has the schema of the request.
func (d *decision) lookUp() ([]byte, error) {
	_, s, err := d.proposed()
	if err == nil {
		err = d.authorizeReferences(s)
	}
	if err != nil {
		return nil, err
	}
	if err := d.checkSubjectExists(); err != nil {
		return nil, err
	}
	// A live version is preferred to a soft-deleted one.
	all := d.state.versions(d.Subject)
	// A look-up cannot add a version with other positions, so it accepts those that seldom matter.
	// The serializer for JavaScript reads with the positions that it writes.
	least := format.OtherPositionsOfNonRecords
	if d.Origin == format.FromJavaScript {
		least = format.OtherPositions
	}
	v, err := d.findEqual(s, liveOf(all), least)
	if isNotFound(err) && d.Deleted {
		v, err = d.findEqual(s, all, least)
	}
	if err != nil {
		return nil, err
	}
	return d.appendVersion(room(v.Schema), v), nil
}
