package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/testfile"
)

// The file that --secure writes for clients is enough for the commands to find and use the
// registry.
func TestSchemaCommandsWithTLSAndLogins(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := newBroker(t, "--secure", "--schemas", "--port", "0", "--data-dir", dir).Set("millrace.schemas.listener=127.0.0.1:0").StartAndAwait()
	bare := brokertest.Tool{T: t, Program: binary.Path(t)}
	admin := bare.With("--command-config", filepath.Join(dir, "client.properties"))
	admin.Succeed(`"tea"`, "produce", "orders", "--schema", testfile.Temp(t, "order.avsc", `"string"`))
	admin.Expect(0, "consume orders -e --decode", `"tea"`)

	password, ca := testfile.Temp(t, "password", "wonderland\r\n"), filepath.Join(dir, "millrace-secure-ca.pem")
	admin.Must(0, "user add alice --password-file "+password)
	admin.Must(0, "acl add --allow alice --operation read --topic orders")
	alice := bare.With("-b", fmt.Sprint("127.0.0.1:", b.Port()), "--tls-ca", ca, "--sasl-user", "alice", "--sasl-password-file", password)
	registry := " --registry https://" + b.Schemas
	alice.Expect(1, "schema list", "cannot be asked for its schema registry", "DescribeConfigs", "--registry URL")
	alice.Expect(0, "consume orders -e --decode"+registry, `"tea"`)
	alice.Expect(6, "schema delete orders-value --yes"+registry)

	// The registry is not on a host of -b, so it does not get the login for Kafka.
	elsewhere := bare.With(strings.Fields("-b kafka.invalid:9092 --sasl-user alice --sasl-password-file " + password + registry)...)
	elsewhere.Expect(1, "schema list", "certificate", "--registry-ca")
	elsewhere.Expect(6, "schema list --registry-ca "+ca, "needs a valid login", "--registry-user")
	elsewhere.Expect(0, "schema list --registry-user alice --registry-password-file "+password+" --registry-ca "+ca, "orders-value")
	file := testfile.Temp(t, "client.properties", fmt.Sprintf(
		"schema.registry.url=https://%s\nbasic.auth.user.info=alice:wonderland\nschema.registry.ssl.truststore.location=%s\n", b.Schemas, ca))
	bare.Expect(0, "schema get orders-value -b kafka.invalid --command-config "+file, `"string"`)
}

func TestReferencesAreRelativeToTheirFiles(t *testing.T) {
	t.Parallel()
	b, dir := startWithSchemas(t, t.TempDir()), t.TempDir()
	tool := commands(t).With("-b", b.Kafka)
	const address = `{"properties":{"zip":{"$ref":"zip.json"},"fee":{"$ref":"../../common/money.json"}}}`
	for name, text := range map[string]string{
		"shop/order.json":            `{"properties":{"b":{"$ref":"billing/address.json"},"s":{"$ref":"shipping/address.json"},"zip":{"$ref":"zip.json"}}}`,
		"shop/billing/address.json":  address,
		"shop/shipping/address.json": address,
		"shop/billing/zip.json":      `{"type":"integer"}`,
		"shop/shipping/zip.json":     `{"type":"string"}`,
		"shop/zip.json":              `{"type":"boolean"}`,
		"common/money.json":          `{"type":"number"}`,
		"shop/other.json":            `{"$ref":"../keys.json"}`,
		"keys.json":                  `{"secret":"no schema"}`,
		"order.proto":                `import "billing/address.proto"; import "shipping/address.proto";`,
		"billing/address.proto":      `import "zip.proto";`,
		"shipping/address.proto":     `import "zip.proto";`,
		"billing/zip.proto":          `message Zip { optional int32 code = 1; }`,
		"shipping/zip.proto":         `message Zip { optional string code = 1; }`,
	} {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755); err != nil {
			t.Fatal(err)
		}
		testfile.Write(t, filepath.Join(dir, name), text)
	}
	tool.Must(0, "schema add order "+dir+"/shop/order.json")
	tool.Succeed(`{"b":{"zip":1,"fee":1.5},"s":{"zip":"N1"},"zip":true}`, "produce", "orders", "--schema", "order")
	for record, path := range map[string]string{`{"s":{"zip":1}}`: "s.zip", `{"b":{"zip":"N1"}}`: "b.zip", `{"zip":1}`: "zip", `{"s":{"fee":""}}`: "s.fee"} {
		if _, stderr, code := tool.Run(record, "produce", "orders", "--schema", "order:1"); code != 1 || !strings.Contains(stderr, path+": the type is") {
			t.Errorf("%s exits with %d: %s", record, code, stderr)
		}
	}
	tool.Expect(0, "schema check order "+dir+"/shop/order.json", "unchanged")
	// The registry resolves the names in the same way when it compares versions.
	registryOf(b).Want(200, "PUT /config/shipping%2Fzip.json", `{"compatibility":"NONE"}`)
	registryOf(b).Want(200, "PUT /config/shipping%2Faddress.json", `{"compatibility":"NONE"}`)
	testfile.Write(t, filepath.Join(dir, "shop/shipping/zip.json"), `{"type":"null"}`)
	tool.Expect(1, "schema add order "+dir+"/shop/order.json", "$.s.zip")

	tool.Expect(1, "schema add other "+dir+"/shop/other.json", `"../keys.json" is unknown`)
	tool.Expect(2, "schema add proto "+dir+"/order.proto", "shipping/zip.proto", "one file for each name")
	tool.Expect(2, "produce orders --schema ordre", "or a subject", "order")
}
