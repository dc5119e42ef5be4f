package schemareg

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/millrace/millrace/internal/client"
)

// Latest stands for the newest version of a subject.
const Latest = -1

// Version is one version of a subject. A schema that was read by its id has neither subject nor
// version.
type Version struct {
	Subject    string               `json:"subject,omitempty"`
	Version    int                  `json:"version,omitempty"`
	ID         int                  `json:"id,omitempty"`
	GUID       string               `json:"guid,omitempty"`
	Type       string               `json:"type"`
	References []sr.SchemaReference `json:"references,omitempty"`
	Text       string               `json:"text,omitempty"`
}

func versionOf(s sr.SubjectSchema) Version {
	return Version{s.Subject, s.Version, s.ID, s.GUID, s.Type.String(), s.References, s.Schema.Schema}
}

// deepestIndented limits the nesting of JSON that gets indented. Indentation grows with the square
// of the depth.
const deepestIndented = 40

// Readable returns the text for people. Registries store Avro and JSON Schema on one line.
func (v Version) Readable() string {
	var out bytes.Buffer
	if v.Type == sr.TypeProtobuf.String() || depthOf(v.Text) > deepestIndented || json.Indent(&out, []byte(v.Text), "", "  ") != nil {
		return strings.TrimRight(v.Text, "\n")
	}
	return strings.TrimSpace(out.String())
}

// depthOf returns the deepest nesting in JSON.
func depthOf(text string) (deepest int) {
	depth, quoted := 0, false
	for i := 0; i < len(text); i++ {
		switch b := text[i]; {
		case b == '\\':
			i++
		case b == '"':
			quoted = !quoted
		case quoted:
		case b == '{' || b == '[':
			depth++
			deepest = max(deepest, depth)
		case b == '}' || b == ']':
			depth--
		}
	}
	return deepest
}

// ParseVersion reads a number or the word latest.
func ParseVersion(text string) (int, error) {
	if text == "latest" {
		return Latest, nil
	}
	n, err := strconv.ParseInt(text, 10, 32)
	if err != nil || n < 1 {
		return 0, fmt.Errorf("%q is not a version: expected a number from 1 on, or latest", text)
	}
	return int(n), nil
}

// SplitVersion reads SUBJECT or SUBJECT:VERSION. A subject may have colons.
func SplitVersion(text string) (subject string, version int) {
	if subject, suffix, ok := strings.CutLast(text, ":"); ok {
		if version, err := ParseVersion(suffix); err == nil {
			return subject, version
		}
	}
	return text, Latest
}

func describeVersion(subject string, version int) string {
	if version == Latest {
		return fmt.Sprintf("the latest version of %q", subject)
	}
	return fmt.Sprintf("version %d of %q", version, subject)
}

func describeSubject(subject string) string { return fmt.Sprintf("subject %q", subject) }

// WithDeleted returns a context in which lists and look-ups include soft-deleted versions.
func WithDeleted(ctx context.Context) context.Context { return sr.WithParams(ctx, sr.ShowDeleted) }

// WithNormalization returns a context in which the registry normalizes the schemas that it gets.
func WithNormalization(ctx context.Context) context.Context { return sr.WithParams(ctx, sr.Normalize) }

// Subjects returns the sorted names of the subjects.
func (c *Client) Subjects(ctx context.Context) ([]string, error) {
	names, err := call(ctx, c, "the list of subjects", c.api.Subjects)
	slices.Sort(names)
	return names, err
}

// Versions returns the sorted numbers of a subject's versions.
func (c *Client) Versions(ctx context.Context, subject string) ([]int, error) {
	numbers, err := call(ctx, c, describeSubject(subject), func(ctx context.Context) ([]int, error) { return c.api.SubjectVersions(ctx, subject) })
	slices.Sort(numbers)
	return numbers, c.withSimilarSubjects(ctx, subject, err)
}

// Version returns a version of a subject. number may be Latest.
func (c *Client) Version(ctx context.Context, subject string, number int) (Version, error) {
	v, err := c.version(ctx, subject, number)
	return v, c.withSimilarSubjects(ctx, subject, err)
}

func (c *Client) version(ctx context.Context, subject string, number int) (Version, error) {
	s, err := call(ctx, c, describeVersion(subject, number), func(ctx context.Context) (sr.SubjectSchema, error) {
		return c.api.SchemaByVersion(ctx, subject, number)
	})
	return versionOf(s), err
}

// withSimilarSubjects adds the names of all subjects to the error about an unknown one.
func (c *Client) withSimilarSubjects(ctx context.Context, subject string, err error) error {
	if !client.Is(err, client.UnknownSubject) {
		return err
	}
	e := client.Classify(err).WithMessage("subject %q does not exist", subject)
	e.Name = subject
	e.Existing, _ = c.Subjects(ctx) // without the list the error has no suggestion
	return e
}

// parallelRequests is the number of requests that Summaries sends at the same time.
const parallelRequests = 8

// Summaries returns versions without their text, in the order of wanted. It leaves out those that
// do not exist. The route for all schemas is not used, because registries cut its result silently.
func (c *Client) Summaries(ctx context.Context, wanted []sr.SubjectVersion) ([]Version, error) {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	all := make([]Version, len(wanted))
	var workers sync.WaitGroup
	for first := range parallelRequests {
		workers.Go(func() {
			for i := first; i < len(wanted) && ctx.Err() == nil; i += parallelRequests {
				if name := wanted[i].Subject; name == "." || name == ".." { // no URL can name it
					all[i] = Version{Subject: name, Type: "unknown"}
				} else if v, err := c.version(ctx, name, wanted[i].Version); err == nil {
					v.Subject, v.Text = wanted[i].Subject, ""
					all[i] = v
				} else if !IsMissing(err) {
					stop(err)
				}
			}
		})
	}
	workers.Wait()
	return slices.DeleteFunc(all, func(v Version) bool { return v.Subject == "" }), context.Cause(ctx)
}

// LatestOf returns the argument of Summaries for the latest versions of subjects.
func LatestOf(subjects ...string) (wanted []sr.SubjectVersion) {
	for _, subject := range subjects {
		wanted = append(wanted, sr.SubjectVersion{Subject: subject, Version: Latest})
	}
	return wanted
}

// ByID returns the schema with an id or a GUID.
func (c *Client) ByID(ctx context.Context, id ID) (Version, error) {
	s, err := call(ctx, c, id.String(), func(ctx context.Context) (s sr.SubjectSchema, err error) {
		if id.GUID != "" {
			return c.api.SchemaByGUID(ctx, id.GUID)
		}
		s.Schema, err = c.api.SchemaByID(ctx, id.Number)
		return s, err
	})
	s.ID, s.GUID = cmp.Or(id.Number, s.ID), cmp.Or(id.GUID, s.GUID)
	return versionOf(s), err
}

// Lookup returns the version of a subject that equals a schema. IsMissing reports the error if
// there is none.
func (c *Client) Lookup(ctx context.Context, subject string, s sr.Schema) (Version, error) {
	found, err := call(ctx, c, "the schema for "+describeSubject(subject), func(ctx context.Context) (sr.SubjectSchema, error) {
		return c.api.LookupSchema(ctx, subject, s)
	})
	return versionOf(found), err
}

// Register returns the version of a subject that equals a schema, and adds it if there is none. An
// existing version needs no permission to write.
func (c *Client) Register(ctx context.Context, subject string, s sr.Schema) (v Version, added bool, err error) {
	if v, err = c.Lookup(ctx, subject, s); err == nil || IsUnavailable(err) {
		return v, false, err
	}
	if _, err := call(ctx, c, describeSubject(subject), func(ctx context.Context) (int, error) {
		return c.api.RegisterSchema(ctx, subject, s, -1, -1)
	}); err != nil {
		return v, false, err
	}
	v, err = c.Lookup(ctx, subject, s) // older registries respond to a registration only with the id
	return v, true, err
}

// Check returns the reasons why a subject would refuse a schema, by the subject's own level.
func (c *Client) Check(ctx context.Context, subject string, s sr.Schema) (compatible bool, reasons []string, err error) {
	const allVersions = -2
	result, err := call(ctx, c, describeSubject(subject), func(ctx context.Context) (sr.CheckCompatibilityResult, error) {
		return c.api.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), subject, allVersions, s)
	})
	return result.Is, result.Messages, err
}

// Level returns the level of compatibility that applies to a subject, or "" if it cannot be read.
func (c *Client) Level(ctx context.Context, subject string) string {
	level, _ := call(ctx, c, describeSubject(subject), func(ctx context.Context) (sr.CompatibilityLevel, error) {
		result := c.api.Compatibility(sr.WithParams(ctx, sr.DefaultToGlobal), subject)[0]
		return result.Level, result.Err
	})
	return level.String()
}

// Delete soft-deletes a version, or all versions for the number 0. With permanent it then removes
// them, also if they were soft-deleted before.
func (c *Client) Delete(ctx context.Context, subject string, number int, permanent bool) error {
	about := describeSubject(subject)
	if number != 0 {
		about = describeVersion(subject, number)
	}
	remove := func(how sr.DeleteHow) error {
		_, err := call(ctx, c, about, func(ctx context.Context) ([]int, error) {
			if number == 0 {
				return c.api.DeleteSubject(ctx, subject, how)
			}
			return nil, c.api.DeleteSchema(ctx, subject, number, how)
		})
		return err
	}
	if err := remove(sr.SoftDelete); !permanent || (err != nil && !IsMissing(err)) {
		return err
	}
	return remove(sr.HardDelete)
}
