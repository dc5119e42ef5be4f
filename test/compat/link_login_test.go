//go:build compat

package compat

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/linktest"
	"github.com/millrace/millrace/internal/testing/testfile"
)

func TestALinkLogsInAtKafkaWithTLSAndSCRAM(t *testing.T) {
	linktest.Secured(t, millrace, func(address string, settings ...string) *server {
		dir := t.TempDir()
		config := kafkaProperties(t, dir, settings...)
		text := testfile.Read(t, config)
		plaintext := "PLAINTEXT://" + addressIn(text)
		secure := strings.NewReplacer(plaintext, plaintext+",SASL_SSL://"+address, "protocol.map=", "protocol.map=SASL_SSL:SASL_SSL,")
		formatKafka(t, testfile.Write(t, config, secure.Replace(text)))
		return startKafka(t, dir)
	})
}
