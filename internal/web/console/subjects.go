package console

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/internal/client/schemareg"
)

// subjects lists the subjects with their latest versions.
func (c *call) subjects() (any, error) {
	registry, err := c.registry()
	if err != nil {
		return nil, err
	}
	names, err := registry.Subjects(c.ctx)
	if err != nil {
		return nil, err
	}
	filter := c.param("filter")
	shown := listOf(slices.DeleteFunc(names, func(name string) bool { return !contains(name, filter) }))
	versions, err := registry.Summaries(c.ctx, schemareg.LatestOf(shown.Rows...))
	l := listOf(versions)
	l.More = shown.More
	return l, err
}

// topicSubjects returns the latest versions of the subjects for the keys and the values of a topic.
// It leaves out those that do not exist, or that the user may not see.
func (c *call) topicSubjects() (any, error) {
	registry, err := c.registry()
	if err != nil {
		return nil, err
	}
	latest := map[schemareg.Part]schemareg.Version{}
	for _, part := range []schemareg.Part{schemareg.Key, schemareg.Value} {
		versions, err := registry.Summaries(c.ctx, schemareg.LatestOf(part.Subject(c.param("topic"))))
		if schemareg.IsUnavailable(err) {
			return nil, err
		} else if len(versions) > 0 {
			latest[part] = versions[0]
		}
	}
	return latest, nil
}

// comparison has two versions of a subject, without their texts.
type comparison struct {
	Versions []int              `json:"versions"` // all versions of the subject
	Level    string             `json:"level"`
	Old      *schemareg.Version `json:"old"` // null if no version is before New
	New      schemareg.Version  `json:"new"`
	Lines    []linePair         `json:"lines"`
	Cut      bool               `json:"cut"` // a text has more lines
}

// subject compares the versions old and new. By default these are the last two.
func (c *call) subject() (any, error) {
	registry, err := c.registry()
	if err != nil {
		return nil, err
	}
	name := c.param("subject")
	var out comparison
	if out.Versions, err = registry.Versions(c.ctx, name); err != nil {
		return nil, err
	}
	read := func(param string, usual int) (v schemareg.Version, lines []string, err error) {
		if text := c.param(param); text != "" {
			if usual, err = schemareg.ParseVersion(text); err != nil {
				return v, nil, invalid("%v", err)
			}
		}
		v, err = registry.Version(c.ctx, name, usual)
		lines, cut := linesOf(v.Readable())
		v.Text, out.Cut = "", out.Cut || cut
		return v, lines, err
	}
	var older, newer []string
	if out.New, newer, err = read("new", schemareg.Latest); err != nil {
		return nil, err
	}
	older = newer
	if at, _ := slices.BinarySearch(out.Versions, out.New.Version); at > 0 || c.param("old") != "" {
		previous := 0
		if at > 0 {
			previous = out.Versions[at-1]
		}
		out.Old = new(schemareg.Version)
		if *out.Old, older, err = read("old", previous); err != nil {
			return nil, err
		}
	}
	out.Lines, out.Level = sideBySide(older, newer), cmp.Or(registry.Level(c.ctx, name), "unknown")
	return out, nil
}
