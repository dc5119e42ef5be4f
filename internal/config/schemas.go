package config

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/config/images"
)

// Settings of the schema registry.
const (
	SchemasListener      = "millrace.schemas.listener"
	SchemasHosts         = "millrace.schemas.hosts"
	schemasCompatibility = "millrace.schemas.compatibility"
	schemasOldClients    = "millrace.schemas.old.clients"
	schemasValidateNew   = "millrace.schemas.validate.new.schemas"
)

// The usual addresses of the schema registry.
const (
	LoopbackSchemas = "127.0.0.1:8081"
	PublicSchemas   = ":8081"
)

// Schemas has the settings of the schema registry.
type Schemas struct {
	Listener
	On            bool
	Compatibility string // compatibility level in upper case
	OldClients    bool   // responses have only the fields that old Java clients know
	ValidateNew   bool   // the default of validateNewSchemas
}

// Schemas returns the settings of the schema registry.
func (c *Config) Schemas() Schemas { return c.state.Load().schemas }

func (l *loader) schemas(st *state, get func(string) string) {
	v := l.set[SchemasListener]
	if st.controllerOnly {
		if v.text != "" && v.text != "off" {
			l.warn("%s has no effect on a node without the broker role: the schema registry runs on brokers", SchemasListener)
		}
		return
	}
	text := get(SchemasListener)
	if strings.EqualFold(text, "off") {
		for _, name := range []string{SchemasHosts, schemasCompatibility, schemasOldClients, schemasValidateNew} {
			if l.set[name].source == StaticBroker {
				l.warn("%s: %s has no effect, because the schema registry is off; --schemas starts it", l.set[name].where, name)
			}
		}
		return
	}
	one, err := parseListener("SCHEMAS://" + text)
	if err != nil {
		l.fail(SchemasListener, "%v (got %q, allowed host:port, or off)", err, text)
		return
	}
	st.schemas = Schemas{
		Listener: one, On: true, Compatibility: strings.ToUpper(get(schemasCompatibility)),
		OldClients: strings.EqualFold(get(schemasOldClients), "true"), ValidateNew: strings.EqualFold(get(schemasValidateNew), "true"),
	}
}

// registryPrefix begins the variables of the image of Confluent's schema registry.
const registryPrefix = "SCHEMA_REGISTRY_"

// readRegistryVariables takes the defaults of the registry from the variables of Confluent's image.
// They never turn it on, because containers often share a file of variables with a registry that
// runs beside them.
func (l *loader) readRegistryVariables() {
	if text := l.set[SchemasListener].text; text == "" || strings.EqualFold(text, "off") {
		if l.env.Variables[registryPrefix+"LISTENERS"] != "" {
			l.warn("%sLISTENERS has no effect, because the schema registry is off; KAFKA_MILLRACE_SCHEMAS_LISTENER=true starts it", registryPrefix)
		}
		return
	}
	var unused []string
	for _, name := range slices.Sorted(maps.Keys(l.env.Variables)) {
		rest, ok := strings.CutPrefix(name, registryPrefix)
		text := strings.TrimSpace(l.env.Variables[name])
		if ok && text != "" && rest != "URL" && !images.OfKubernetes(rest, text) && !l.readRegistryVariable(name, rest, text) {
			unused = append(unused, printable(name))
		}
	}
	if len(unused) > 0 {
		l.warn("variables without effect, because the schema registry is a part of the broker: %s", strings.Join(unused, ", "))
	}
}

// readRegistryVariable reports whether a variable has a meaning. rest is its name without the prefix.
func (l *loader) readRegistryVariable(name, rest, text string) bool {
	switch rest {
	case "LISTENERS":
		scheme, address, _ := strings.Cut(strings.TrimSuffix(text, "/"), "://")
		switch scheme = strings.ToLower(scheme); {
		case (scheme != "http" && scheme != "https") || strings.Contains(address, ","):
			l.failAt(name, "expected one URL such as http://0.0.0.0:8081 (got %q)", text)
		case scheme == "https" && !l.preview().uses(Listener.TLS):
			l.failAt(name, "https needs a Kafka listener with TLS, whose certificate the registry shows; start the server with --secure")
		case l.set[SchemasListener].text == PublicSchemas:
			l.set[SchemasListener] = value{address, name, StaticBroker}
		default:
			return false
		}
	case "HOST_NAME":
		old := l.set[SchemasHosts]
		l.set[SchemasHosts] = value{strings.Trim(old.text+","+text, ","), cmp.Or(old.where, name), StaticBroker}
	case "SCHEMA_COMPATIBILITY_LEVEL", "AVRO_COMPATIBILITY_LEVEL":
		if old := l.set[schemasCompatibility]; old.source == StaticBroker && !strings.HasPrefix(old.where, registryPrefix) {
			return false
		}
		l.put(schemasCompatibility, text, name)
	case "SCHEMA_VALIDATE_NEW_SCHEMAS":
		if l.set[schemasValidateNew].source == StaticBroker {
			return false
		}
		l.put(schemasValidateNew, text, name)
	case "KAFKASTORE_TOPIC":
		if text != "_schemas" {
			l.failAt(name, "the registry is stored in the topic _schemas (got %q); copy the records there and remove the variable", text)
		}
	case "AUTHENTICATION_METHOD", "SSL_CLIENT_AUTHENTICATION", "SSL_CLIENT_AUTH":
		asked := !slices.Contains([]string{"NONE", "FALSE", "REQUESTED"}, strings.ToUpper(text))
		if st := l.preview(); asked && !st.uses(func(o Listener) bool {
			return o.SASL() || (o.TLS() && st.scope(o.Name).String("ssl.client.auth") == "required")
		}) {
			l.failAt(name, "the registry has the logins of the Kafka listeners, and these have none; start the server with --secure, or remove the variable")
		}
	default:
		return false
	}
	return true
}
