package schemas

import (
	"strings"
	"unicode"

	"github.com/millrace/millrace/internal/schemas/format"
	"github.com/millrace/millrace/internal/security/acl"
	"github.com/millrace/millrace/meta"
)

// An Op is the operation of a request. The nodes exchange the numbers, so new ones go to the end.
type Op uint8

// The operations.
const (
	GetByID Op = iota + 1
	GetByGUID
	ListSubjectsOfID
	ListVersionsOfID
	ListSubjects
	ListSchemas
	ListVersions
	GetVersion
	ListReferrers
	LookUp
	Check
	Register
	DeleteSubject
	DeleteVersion
	GetConfig
	SetConfig
	DeleteConfig
	GetMode
	SetMode
	DeleteMode
	GetByMetadata
)

// Latest stands for the highest version that is not deleted.
const Latest = -1

// A Request is a request of the API with its parameters. The nodes exchange it as JSON, so the names
// of the fields must stay.
type Request struct {
	Op      Op
	Subject string `json:",omitempty"` // "" for a global setting or mode; the prefix of a list
	Version int32  `json:",omitempty"` // 0 if the request names none
	ID      int32  `json:",omitempty"`
	GUID    GUID   `json:",omitzero"`
	Body    []byte `json:",omitempty"`
	// Properties are those that the metadata must have for GetByMetadata.
	Properties map[string]string `json:",omitempty"`

	Offset, Limit int  `json:",omitempty"` // range of a list; the limit 0 means none
	Bare          bool `json:",omitempty"` // the response is only the text of the schema
	Serialized    bool `json:",omitempty"` // format=serialized
	// These are the parameters of the same names.
	Deleted, DeletedOnly, LatestOnly, Permanent            bool `json:",omitempty"`
	Normalize, Verbose, Force, DefaultToGlobal, FetchMaxID bool `json:",omitempty"`

	// Origin tells the kind of the client.
	Origin format.Origin `json:",omitempty"`
	// Quick makes Decide return ErrNotQuick instead of doing long work.
	Quick bool `json:",omitempty"`
	// DefaultLevel is the level of compatibility of a registry without a global setting.
	DefaultLevel string `json:",omitempty"`
	// NoValidationByDefault makes false the default of the setting validateNewSchemas.
	NoValidationByDefault bool `json:",omitempty"`
}

// A Response has an HTTP status and a body, which is JSON unless the request is Bare.
type Response struct {
	Status int
	Body   []byte
}

// Env has all that a decision depends on, besides the state and the request.
type Env struct {
	Parser   *Parser
	MaxBytes int    // the registry accepts nothing new above this value of Counts.Bytes
	OnFull   func() // is called when a request is refused at MaxBytes; it may be nil
	// Expired returns an error when nobody waits for the response any more. It is called between two
	// schemas that are parsed or compared.
	Expired func() error
	// AwaitTurn waits until the decision may do work of a higher class than before. It may be nil.
	AwaitTurn func(Work) error

	Rules  *acl.Authorizer // nil: the caller may do everything
	Image  *meta.Image
	Caller acl.Caller
}

// decision is one call of Decide.
type decision struct {
	*Request
	*Env
	state   *State
	records []Record

	work        Work  // the highest class so far
	interrupted error // error of the method begin
}

// Decide returns the body of the response, and the records that must be durable before it is sent.
// A refusal is an *Error. Other errors are ErrNotQuick and those of the funcs in Env.
func Decide(s *State, q *Request, env *Env) (body []byte, records []Record, err error) {
	if int(q.Op) >= len(operations) || operations[q.Op].decide == nil {
		return nil, nil, Errorf(BadRequest, "This node does not know the operation %d.", q.Op)
	}
	if inContext(q.Subject) {
		return nil, nil, errContext(q.Subject)
	}
	d := decision{Request: q, Env: env, state: s}
	if err := d.authorize(operations[q.Op].right); err != nil {
		return nil, nil, err
	}
	switch body, err = operations[q.Op].decide(&d); {
	case d.interrupted != nil:
		return nil, nil, d.interrupted
	case err != nil || len(d.records) == 0:
		return body, nil, err
	case q.Quick:
		return nil, nil, ErrNotQuick
	}
	return body, s.withIDRecord(d.records), nil
}

// operations has the right on the subject that each operation needs, or 0 for none.
var operations = [...]struct {
	decide func(*decision) ([]byte, error)
	right  meta.ACLOperation
}{
	GetByID:          {(*decision).getSchema, 0},
	GetByGUID:        {(*decision).getSchema, 0},
	ListSubjectsOfID: {(*decision).listUses, 0},
	ListVersionsOfID: {(*decision).listUses, 0},
	ListSubjects:     {(*decision).listSubjects, 0},
	ListSchemas:      {(*decision).listSchemas, 0},
	ListVersions:     {(*decision).listVersions, meta.OpDescribe},
	GetVersion:       {(*decision).getVersion, meta.OpDescribe},
	ListReferrers:    {(*decision).listReferrers, meta.OpDescribe},
	LookUp:           {(*decision).lookUp, meta.OpDescribe},
	Check:            {(*decision).check, meta.OpDescribe},
	Register:         {(*decision).register, 0}, // the right depends on the body
	DeleteSubject:    {(*decision).deleteSubject, meta.OpDelete},
	DeleteVersion:    {(*decision).deleteVersion, meta.OpDelete},
	GetConfig:        {(*decision).getConfig, meta.OpDescribe},
	SetConfig:        {(*decision).setConfig, meta.OpAlterConfigs},
	DeleteConfig:     {(*decision).deleteConfig, meta.OpAlterConfigs},
	GetMode:          {(*decision).getMode, meta.OpDescribe},
	SetMode:          {(*decision).setMode, meta.OpAlterConfigs},
	DeleteMode:       {(*decision).deleteMode, meta.OpAlterConfigs},
	GetByMetadata:    {(*decision).getByMetadata, meta.OpDescribe},
}

// authorize checks a right on the topic of the subject. Without a subject, reading needs no right,
// and all else needs it on the cluster.
func (d *decision) authorize(right meta.ACLOperation) error {
	switch {
	case right == 0, right == meta.OpDescribe && d.Subject == "":
		return nil
	case d.Subject == "":
		return d.need(right, meta.ACLCluster, meta.ClusterName)
	}
	err := d.need(right, meta.ACLTopic, topicOf(d.Subject))
	if err != nil && (d.Op == GetVersion || d.Op == LookUp) && d.state.isReferenced(d.Subject) {
		return nil // the clients of any topic may need it
	}
	return err
}

// authorizeReferences checks that the caller may read the subjects to which a schema refers. A
// stored reference opens its subject to all users, and keeps it from being deleted.
func (d *decision) authorizeReferences(s *Schema) error {
	for _, ref := range s.References {
		if err := d.need(meta.OpDescribe, meta.ACLTopic, topicOf(ref.Subject)); err != nil && !d.state.isReferenced(ref.Subject) {
			return err
		}
	}
	return nil
}

func (d *decision) need(op meta.ACLOperation, on meta.ACLResource, name string) error {
	if d.Rules == nil {
		return nil
	}
	ok, rule := d.Rules.Allowed(d.Image, &d.Caller, op, on, name)
	if ok {
		return nil
	}
	return Errorf(Forbidden, "%s lacks the right %s on the %s %s. An administrator can allow it: %s",
		d.Caller.Principal, op, strings.ToLower(on.String()), name, acl.Remedy(&d.Caller, op, on, name, rule))
}

// sees reports whether a list may show a subject.
func (d *decision) sees(subject string) bool {
	if d.Rules == nil {
		return true
	}
	ok, _ := d.Rules.Allowed(d.Image, &d.Caller, meta.OpDescribe, meta.ACLTopic, topicOf(subject))
	return ok
}

// topicOf returns the topic whose ACLs apply to a subject.
func topicOf(subject string) string {
	for _, suffix := range []string{"-key", "-value"} {
		if topic, ok := strings.CutSuffix(subject, suffix); ok && topic != "" {
			return topic
		}
	}
	return subject
}

func errContext(subject string) error {
	return Errorf(InvalidSubject, "The subject %.200q is in a context, and this registry has only the default context. Leave out the prefix.", subject)
}

// checkGrowth checks a request that stores something under its subject. Stored subjects with such
// names can still be read and deleted.
func (d *decision) checkGrowth(bytes int) error {
	switch used := d.state.Counts().Bytes; {
	case len(d.Subject) > maxSubject:
		return Errorf(InvalidSubject, "The name of the subject has %d bytes, and the limit is %d.", len(d.Subject), maxSubject)
	case strings.ContainsFunc(d.Subject, unicode.IsControl):
		return Errorf(InvalidSubject, "The name of the subject %q has a control character.", d.Subject)
	case d.Subject == "." || d.Subject == "..":
		return Errorf(InvalidSubject, "The subject %q cannot be part of a URL, so most clients could not read it. Use another name.", d.Subject)
	case used+bytes > d.MaxBytes:
		if d.OnFull != nil {
			d.OnFull()
		}
		return Errorf(TooLarge, "The registry is full: it uses %d of %d bytes of memory. Delete subjects permanently to make room.", used, d.MaxBytes)
	}
	return nil
}
