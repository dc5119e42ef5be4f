package schemaapi

import (
	"net/http"
	"strings"

	"github.com/millrace/millrace/internal/schemas/format"
)

// originOf recognises the clients that count the messages of Protobuf in their own way. Confluent's
// newer clients name their language, and older ones have the User-Agent of their HTTP library.
func originOf(h http.Header) format.Origin {
	language, _, _ := strings.Cut(h.Get("Confluent-Client-Version"), "/")
	library, _, _ := strings.Cut(h.Get("User-Agent"), "/")
	switch {
	case language == "java", library == "Java", library == "Apache-HttpClient":
		return format.FromJava
	case language == "javascript", library == "axios":
		return format.FromJavaScript
	}
	return format.FromAnyClient
}
