package config

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/base/javaregexp"
	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/config/kubernetes"
)

// A value in the file may refer to a config provider (KIP-297), which keeps passwords and keys out
// of the file:
//
//	config.providers=env,file,dir
//	config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
//	ssl.key.password=${env:KEY_PASSWORD}
//	ssl.keystore.password=${file:/etc/kafka/secrets.properties:keystore}
//	ssl.keystore.key=${dir:/etc/kafka/certs:node.key}
//
// The values are read once, when the file is loaded. Values that clients set at run time are never
// resolved, because a client could read the broker's files with them (CVE-2026-112375).

// provider is one element of config.providers.
type provider struct {
	name string
	find func(path, key string) (string, error)
}

const providerPrefix = "config.providers."

// providerClasses are the classes of Apache Kafka and of Strimzi that Millrace has itself.
var providerClasses = map[string]func(params map[string]string) (func(path, key string) (string, error), error){
	"org.apache.kafka.common.config.provider.EnvVarConfigProvider":    environmentProvider,
	"org.apache.kafka.common.config.provider.FileConfigProvider":      fileProvider,
	"org.apache.kafka.common.config.provider.DirectoryConfigProvider": directoryProvider,
	"io.strimzi.kafka.KubernetesSecretConfigProvider":                 kubernetes.Provider("secrets"),
	"io.strimzi.kafka.KubernetesConfigMapConfigProvider":              kubernetes.Provider("configmaps"),
}

// reference is a variable such as ${file:/path:key} or ${env:KEY}.
var reference = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`\$\{([^}:]*):(?:([^}:]*):)?([^}]*)\}`)
})

// resolve replaces the variables in the values.
func (l *loader) resolve(list []setText) {
	defined := map[string]string{}
	for _, v := range list {
		if v.key == "config.providers" || strings.HasPrefix(v.key, providerPrefix) {
			defined[v.key] = strings.TrimSpace(v.text)
		}
	}
	var providers []provider
	for _, name := range splitList(defined["config.providers"]) {
		find, err := newProvider(name, defined)
		if err != nil { // an error only if a value uses the provider
			l.warnings = append(l.warnings, fmt.Sprintf("config.providers: %s: %v", printable(name), err))
			find = func(string, string) (string, error) { return "", err }
		}
		providers = append(providers, provider{name, find})
	}
	for i := range list {
		v := &list[i]
		if len(providers) == 0 || strings.HasPrefix(v.key, providerPrefix) {
			continue
		}
		v.text = reference().ReplaceAllStringFunc(v.text, func(variable string) string {
			part := reference().FindStringSubmatch(variable)
			at := slices.IndexFunc(providers, func(p provider) bool { return p.name == part[1] })
			if at < 0 {
				return variable
			}
			text, err := providers[at].find(part[2], part[3])
			if err != nil {
				v.mistake = fmt.Errorf("%s: %s: %s: %w", v.where, printable(v.key), printable(variable), err)
			}
			return text
		})
	}
}

func newProvider(name string, defined map[string]string) (find func(path, key string) (string, error), err error) {
	prefix := providerPrefix + name + "."
	class := defined[prefix+"class"]
	if class == "" {
		return nil, fmt.Errorf("%sclass is not set", printable(prefix))
	}
	create := providerClasses[class]
	if create == nil {
		return nil, fmt.Errorf("the class %s is not supported; "+
			"mount the secrets as files and use org.apache.kafka.common.config.provider.DirectoryConfigProvider", printable(class))
	}
	params := map[string]string{}
	for key, text := range defined {
		if param, ok := strings.CutPrefix(key, prefix+"param."); ok {
			params[param] = text
		}
	}
	return create(params)
}

// environmentProvider returns variables of the environment: ${env:NAME}.
func environmentProvider(params map[string]string) (func(path, key string) (string, error), error) {
	allowed, err := javaregexp.CompileWhole(params["allowlist.pattern"])
	if err != nil {
		return nil, fmt.Errorf("allowlist.pattern: %w", err)
	}
	return func(path, key string) (string, error) {
		text, ok := os.LookupEnv(key)
		switch {
		case path != "":
			return "", fmt.Errorf("a variable of the environment has no path")
		case params["allowlist.pattern"] != "" && !allowed.MatchString(key):
			return "", fmt.Errorf("allowlist.pattern does not allow this variable")
		case !ok:
			return "", fmt.Errorf("the environment has no such variable")
		}
		return text, nil
	}, nil
}

// fileProvider returns values of properties files: ${file:/path:key}.
func fileProvider(params map[string]string) (func(path, key string) (string, error), error) {
	allowed := allowedPaths(params)
	files := map[string][]property{}
	return func(path, key string) (string, error) {
		if err := allowed(path); err != nil {
			return "", err
		}
		list, known := files[path]
		if !known {
			text, err := textfile.Read(path)
			if err != nil {
				return "", err
			}
			var mistakes []lineError
			if list, mistakes = parseProperties(text); len(mistakes) > 0 {
				return "", fmt.Errorf("line %d: %s", mistakes[0].line, mistakes[0].message)
			}
			files[path] = list
		}
		for _, p := range slices.Backward(list) { // the last line applies
			if p.key == key {
				return p.value, nil
			}
		}
		return "", fmt.Errorf("the file has no such key")
	}, nil
}

// directoryProvider returns the content of whole files: ${dir:/path:file}.
func directoryProvider(params map[string]string) (func(path, key string) (string, error), error) {
	allowed := allowedPaths(params)
	return func(path, key string) (string, error) {
		if err := allowed(path); err != nil {
			return "", err
		}
		if key == "" || key != filepath.Base(key) || key == ".." || key == "." {
			return "", fmt.Errorf("not the name of a file in this directory")
		}
		return textfile.Read(filepath.Join(path, key))
	}, nil
}

// allowedPaths returns a func that refuses paths outside of the parameter allowed.paths.
func allowedPaths(params map[string]string) func(path string) error {
	allowed := splitList(params["allowed.paths"])
	return func(path string) error {
		if path == "" {
			return fmt.Errorf("the path is missing")
		}
		for _, dir := range allowed {
			if rest, err := filepath.Rel(dir, path); err == nil && rest != ".." && !strings.HasPrefix(rest, "../") {
				return nil
			}
		}
		if len(allowed) > 0 {
			return fmt.Errorf("allowed.paths does not allow this path")
		}
		return nil
	}
}
