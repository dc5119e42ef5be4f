package schemaapi

import (
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/schemas"
)

// A route is a path with its operations. In the path S is a subject, V a version, N an id and G a
// GUID. A path that ends in /schema returns only the text.
type route struct {
	path                   string
	get, post, put, delete schemas.Op
	constant               string // the response to GET without an operation; see withFacts
}

// routes begins with the most frequent ones.
var routes = [...]route{
	{path: "schemas/ids/N", get: schemas.GetByID},
	{path: "schemas/guids/G", get: schemas.GetByGUID},
	{path: "subjects/S", post: schemas.LookUp, delete: schemas.DeleteSubject},
	{path: "subjects/S/versions", get: schemas.ListVersions, post: schemas.Register},
	{path: "subjects/S/versions/V", get: schemas.GetVersion, delete: schemas.DeleteVersion},
	{path: "subjects/S/versions/V/schema", get: schemas.GetVersion},
	{path: "subjects/S/versions/V/referencedby", get: schemas.ListReferrers},
	{path: "subjects/S/metadata", get: schemas.GetByMetadata},
	{path: "subjects", get: schemas.ListSubjects},
	{path: "schemas/ids/N/schema", get: schemas.GetByID},
	{path: "schemas/ids/N/subjects", get: schemas.ListSubjectsOfID},
	{path: "schemas/ids/N/versions", get: schemas.ListVersionsOfID},
	{path: "schemas", get: schemas.ListSchemas},
	{path: "schemas/types", constant: `["AVRO","JSON","PROTOBUF"]`},
	{path: "compatibility/subjects/S/versions", post: schemas.Check},
	{path: "compatibility/subjects/S/versions/V", post: schemas.Check},
	{path: "config", get: schemas.GetConfig, put: schemas.SetConfig, delete: schemas.DeleteConfig},
	{path: "config/S", get: schemas.GetConfig, put: schemas.SetConfig, delete: schemas.DeleteConfig},
	{path: "mode", get: schemas.GetMode, put: schemas.SetMode, delete: schemas.DeleteMode},
	{path: "mode/S", get: schemas.GetMode, put: schemas.SetMode, delete: schemas.DeleteMode},
	{path: "contexts", constant: `["."]`},
	{path: "v1/metadata/id", constant: `{"scope":{"path":[],"clusters":{"kafka-cluster":$cluster,"schema-registry-cluster":"schema-registry"}},"id":""}`},
	{path: "v1/metadata/version", constant: `{"version":$version,"commitId":$commit}`},
	{path: "v1/metadata/deployment", constant: `{"attributes":[]}`},
	{path: "", constant: `{}`},
}

// Route returns the request for a method and a URL, without its body. For a route that needs no
// registry it returns the response instead.
func Route(method string, u *url.URL) (q *schemas.Request, constant string, refusal *schemas.Error) {
	// The path is split before it is unescaped, because a subject may have slashes. RawPath is empty
	// if that makes no difference.
	path, escaped := u.Path, u.RawPath != ""
	if escaped {
		path = u.RawPath
	}
	path = strings.Trim(path, "/")
	for i := range routes {
		r := &routes[i]
		if !r.matches(path) {
			continue
		}
		op := r.operation(method)
		if op == 0 && r.constant != "" && (method == http.MethodGet || method == http.MethodHead) {
			return nil, r.constant, nil
		}
		if op == 0 {
			return nil, "", schemas.Errorf(http.StatusMethodNotAllowed, "HTTP 405 Method Not Allowed: the route /%s has no method %.20s.", r.path, method)
		}
		q = &schemas.Request{Op: op, Bare: strings.HasSuffix(r.path, "/schema")}
		if refusal = r.readPath(path, escaped, q); refusal == nil && u.RawQuery != "" {
			refusal = readParameters(u.Query(), q)
		}
		if refusal == nil && !utf8.ValidString(q.Subject) {
			refusal = schemas.Errorf(schemas.InvalidSubject, "The subject %.200q is not valid UTF-8.", q.Subject)
		}
		return q, "", refusal
	}
	// Serializers ask for routes of newer registries, and go on after exactly this code.
	return nil, "", schemas.Errorf(http.StatusNotFound, "HTTP 404 Not Found")
}

func (r *route) operation(method string) schemas.Op {
	switch method {
	case http.MethodGet, http.MethodHead:
		return r.get
	case http.MethodPost:
		return r.post
	case http.MethodPut:
		return r.put
	case http.MethodDelete:
		return r.delete
	}
	return 0
}

func (r *route) matches(path string) bool {
	for pattern := r.path; pattern != "" || path != ""; {
		var want, got string
		want, pattern, _ = strings.Cut(pattern, "/")
		got, path, _ = strings.Cut(path, "/")
		if got == "" || (len(want) != 1 && want != got) {
			return false
		}
	}
	return true
}

// readPath sets the fields of a request that a matching path has.
func (r *route) readPath(path string, escaped bool, q *schemas.Request) *schemas.Error {
	for want := range strings.SplitSeq(r.path, "/") {
		var got string
		got, path, _ = strings.Cut(path, "/")
		if escaped {
			got, _ = url.PathUnescape(got) // the whole path has been unescaped before
		}
		switch want {
		case "S":
			// :.: is the default context. Alone it stands for the global setting or mode.
			if q.Subject = strings.TrimPrefix(got, ":.:"); q.Subject == "" && strings.Contains(r.path, "subjects") {
				return schemas.Errorf(schemas.InvalidSubject, "The name of the subject is empty.")
			}
		case "V":
			n, err := strconv.ParseInt(got, 10, 32)
			if strings.EqualFold(got, "latest") {
				n, err = schemas.Latest, nil
			}
			q.Version = int32(n)
			if err != nil || (n < 1 && n != schemas.Latest) {
				return schemas.Errorf(schemas.InvalidVersion, "The version %.40q is not a number from 1 to 2147483647, -1 or latest.", got)
			}
		case "N":
			n, err := strconv.ParseInt(got, 10, 32)
			q.ID = int32(n)
			if err != nil {
				return schemas.Errorf(schemas.SchemaNotFound, "Schema %.40q not found: an id is a number up to 2147483647.", got)
			}
		case "G":
			var ok bool
			if q.GUID, ok = schemas.ParseGUID(got); !ok {
				return schemas.Errorf(schemas.SchemaNotFound, "Schema %.40q not found: a GUID has the form of a UUID.", got)
			}
		}
	}
	return nil
}

// readParameters sets the fields of a request that its query has. Unknown parameters are ignored.
func readParameters(values url.Values, q *schemas.Request) *schemas.Error {
	for _, p := range []struct {
		name string
		to   *bool
	}{
		{"deleted", &q.Deleted}, {"deletedOnly", &q.DeletedOnly}, {"latestOnly", &q.LatestOnly}, {"permanent", &q.Permanent}, {"force", &q.Force},
		{"normalize", &q.Normalize}, {"verbose", &q.Verbose}, {"defaultToGlobal", &q.DefaultToGlobal}, {"fetchMaxId", &q.FetchMaxID},
	} {
		*p.to = strings.EqualFold(values.Get(p.name), "true") // Python writes True
	}
	for _, p := range []struct {
		name string
		to   *int
	}{{"offset", &q.Offset}, {"limit", &q.Limit}} {
		if text := values.Get(p.name); text != "" {
			n, err := strconv.ParseInt(text, 10, 32)
			if err != nil {
				return schemas.Errorf(schemas.BadRequest, "The parameter %s must be a number up to 2147483647, not %.40q.", p.name, text)
			}
			*p.to = max(int(n), 0)
		}
	}
	q.Serialized = strings.EqualFold(values.Get("format"), "serialized")
	if q.Op == schemas.GetByMetadata {
		keys, wanted := values["key"], values["value"]
		if len(keys) != len(wanted) {
			return schemas.Errorf(schemas.BadRequest, "Each parameter key needs one parameter value, but there are %d and %d.", len(keys), len(wanted))
		}
		q.Properties = map[string]string{}
		for i, key := range keys {
			q.Properties[key] = wanted[i]
		}
	}
	if q.Op == schemas.ListSubjects || q.Op == schemas.ListSchemas {
		// :*: stands for all contexts.
		q.Subject = strings.TrimPrefix(strings.TrimPrefix(values.Get("subjectPrefix"), ":*:"), ":.:")
	}
	return nil
}
