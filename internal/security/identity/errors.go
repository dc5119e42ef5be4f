package identity

// Kind says who has to act after a Refusal.
type Kind uint8

const (
	Failed     Kind = iota // the state of a directory or of the cluster prevents the step
	WrongInput             // the user has named a wrong token or directory
	Denied                 // the cluster does not admit the node
)

// Refusal is an error with its remedy.
type Refusal struct {
	Kind    Kind
	Code    string // identifies the error in JSON
	Message string
	Remedy  string // may be empty
}

func refuse(kind Kind, code, message, remedy string) error {
	return &Refusal{Kind: kind, Code: code, Message: message, Remedy: remedy}
}

func (r *Refusal) Error() string { return r.Message }

// DirectoryError says that a data directory cannot be written.
type DirectoryError struct{ Err error }

func (e *DirectoryError) Error() string { return e.Err.Error() }

func (e *DirectoryError) Unwrap() error { return e.Err }
