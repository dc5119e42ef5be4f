package s3_test

import (
	"crypto/sha1"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/storage/objstore/s3"
	"github.com/millrace/millrace/internal/storage/objstore/storetest"
)

// isolate runs the test again in a network namespace that has only loopback. It returns true there.
func isolate(t *testing.T) bool {
	const variable = "MILLRACE_TEST_ISOLATED"
	if os.Getenv(variable) == "" {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=2m")
		cmd.Env = append(os.Environ(), variable+"=true")
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWUSER | unix.CLONE_NEWNET,
			UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}, GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}}
		out, err := cmd.CombinedOutput()
		if errors.As(err, new(*exec.ExitError)) {
			t.Fatalf("%v:\n%s", err, out)
		}
		if err != nil || strings.Contains(string(out), "skipped: ") {
			t.Skipf("skipped: this user cannot create a network namespace: %v %s", err, out)
		}
		return false
	}
	if all, err := net.Interfaces(); err != nil || len(all) == 0 || all[0].Flags&net.FlagUp != 0 {
		t.Fatalf("the network namespace is not new: %v, %v", all, err)
	}
	if err := startLoopback(); err != nil {
		fmt.Println("skipped: loopback cannot be started:", err)
		return false
	}
	return true
}

func startLoopback() error {
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	if err != nil {
		return err
	}
	defer unix.Close(socket)
	request, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_UP)
	return unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, request)
}

// issueKeys responds like STS, SSO and SSO's OIDC.
func issueKeys(w http.ResponseWriter, r *http.Request) {
	switch action := r.FormValue("Action"); {
	case action != "":
		fmt.Fprintf(w, `<%sResponse><%[1]sResult><Credentials><AccessKeyId>%s</AccessKeyId><SecretAccessKey>s</SecretAccessKey>
			<SessionToken>t</SessionToken><Expiration>2199-01-01T00:00:00Z</Expiration></Credentials></%[1]sResult></%[1]sResponse>`, action, storetest.AccessKeyID)
	case r.URL.Path == "/token":
		fmt.Fprint(w, `{"accessToken":"new","expiresIn":0,"refreshToken":"r"}`)
	default:
		fmt.Fprintf(w, `{"roleCredentials":{"accessKeyId":%q,"secretAccessKey":"s","sessionToken":"t","expiration":7000000000000}}`, storetest.AccessKeyID)
	}
}

// A proxy of the test receives each request for another host than loopback, and refuses it.
func TestAPrivateStoreSendsNothingToAmazon(t *testing.T) {
	if !isolate(t) {
		return
	}
	storetest.SetEnv(t)
	var outside sync.Map
	proxy := serve(t, func(w http.ResponseWriter, r *http.Request) {
		outside.Store(r.Host, true)
		w.WriteHeader(http.StatusForbidden)
	})
	home := t.TempDir()
	for name, value := range map[string]string{"HOME": home, "HTTPS_PROXY": proxy, "HTTP_PROXY": proxy, "NO_PROXY": "", "no_proxy": "",
		"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": "", "AWS_MAX_ATTEMPTS": "1", "AWS_CONFIG_FILE": filepath.Join(home, "config")} {
		t.Setenv(name, value)
	}
	write := func(name, content string) {
		path := filepath.Join(home, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	write("token", "a-token")
	for key, year := range map[string]int{"https://start.invalid": 2199, "session": 2001} {
		write(fmt.Sprintf(".aws/sso/cache/%x.json", sha1.Sum([]byte(key))),
			fmt.Sprintf(`{"accessToken":"a","expiresAt":"%d-01-01T00:00:00Z","refreshToken":"r","clientId":"i","clientSecret":"s"}`, year))
	}
	objects := storetest.NewServer(t, nil)
	store := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/"+storetest.Bucket) {
			objects.ServeHTTP(w, r)
		} else {
			issueKeys(w, r)
		}
	})
	issuer := serve(t, issueKeys)
	expand := strings.NewReplacer("STORE", store, "ISSUER", issuer, "HOME", home, ";", "\n").Replace
	const (
		arn      = "arn:aws:iam::123456789012:role/r"
		role     = "role_arn=" + arn + ";source_profile=base;[profile base];aws_access_key_id=a;aws_secret_access_key=b"
		identity = "role_arn=" + arn + ";web_identity_token_file=HOME/token"
		account  = "sso_account_id=1;sso_role_name=r;"
		portal   = "sso_start_url=https://start.invalid;sso_region=us-east-1"
		session  = account + "sso_session=session;[sso-session session];" + portal
		injected = " AWS_ROLE_ARN=" + arn + " AWS_WEB_IDENTITY_TOKEN_FILE=HOME/token"
	)
	for i, c := range []struct {
		setting, variables, profile string
		want, outside               string // a part of the error; a host that the user has asked for
	}{
		{variables: "AWS_ENDPOINT_URL=STORE", profile: role},
		{variables: "AWS_ENDPOINT_URL=STORE AWS_REGION=eu-west-1", profile: identity},
		{variables: "AWS_ENDPOINT_URL=STORE" + injected},
		{variables: "AWS_ENDPOINT_URL=STORE", profile: account + portal},
		{variables: "AWS_ENDPOINT_URL=STORE", profile: session},
		{profile: "endpoint_url=STORE;" + role},
		{variables: "AWS_ENDPOINT_URL=", profile: "services=own;" + role + ";[services own];s3 =;  endpoint_url = STORE;sts =;  endpoint_url = ISSUER"},
		{setting: store, variables: "AWS_ENDPOINT_URL_STS=ISSUER", profile: role},
		{setting: store, profile: role, want: "set AWS_ENDPOINT_URL_STS"},
		{setting: store, variables: injected, want: "set AWS_ENDPOINT_URL_STS"},
		{setting: store, profile: account + portal, want: "set AWS_ENDPOINT_URL_SSO "},
		{setting: store, profile: session, want: "set AWS_ENDPOINT_URL_SSO_OIDC"},
		{setting: store, variables: "AWS_ENDPOINT_URL=https://s3.amazonaws.com", profile: role, want: "set AWS_ENDPOINT_URL_STS"},
		{setting: store, variables: "AWS_ENDPOINT_URL=STORE AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=true", profile: role, want: "Amazon's service STS"},
		{variables: "AWS_ENDPOINT_URL_S3=STORE", profile: identity, want: "set AWS_ENDPOINT_URL_STS"},
		{setting: "https://store.elb.us-east-1.amazonaws.com", profile: role, want: "set AWS_ENDPOINT_URL_STS"},
		{setting: store, variables: "AWS_ENDPOINT_URL_STS=https://sts.amazonaws.com", profile: role, want: "cannot be fetched", outside: "sts.amazonaws.com:443"},
		{profile: "region=eu-west-1;aws_access_key_id=a;aws_secret_access_key=b", want: "Amazon S3 in eu-west-1", outside: "test-bucket.s3.eu-west-1.amazonaws.com:443"},
		{variables: "AWS_REGION=eu-west-1", profile: role, want: "cannot be fetched", outside: "sts.eu-west-1.amazonaws.com:443"},
		{variables: "AWS_ENDPOINT_URL=https://bucket.vpce-1.s3.us-east-1.vpce.amazonaws.com", profile: role, want: "cannot be fetched",
			outside: "sts.us-east-1.amazonaws.com:443"},
	} {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			write("config", expand("[default];"+c.profile+";"))
			for variable := range strings.FieldsSeq(c.variables) {
				name, value, _ := strings.Cut(variable, "=")
				t.Setenv(name, expand(value))
			}
			outside.Clear()
			err := open(t, s3.Options{Endpoint: c.setting}).Delete(t.Context(), "x")
			hosts := ""
			for host := range outside.Range {
				hosts += host.(string)
			}
			if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) || hosts != c.outside {
				t.Errorf("%+v gives %v, and calls %q", c, err, hosts)
			}
		})
	}
}
