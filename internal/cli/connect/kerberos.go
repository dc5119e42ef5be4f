package connect

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/kerberos"
	"github.com/millrace/millrace/internal/security/kerberos/krbconfig"
	"github.com/millrace/millrace/internal/security/sasl"
)

// readKerberos prepares the login with GSSAPI. The flags come before the JAAS line of the file, and
// that before the JAAS file of KAFKA_OPTS. Without any of them the ticket of kinit applies.
func (s *SecurityFlags) readKerberos(to *client.Security, set map[string]string) error {
	if s.passwordFile != "" {
		return wrongSecurity("GSSAPI takes no password; run kinit, or use --sasl-keytab instead of --sasl-password-file")
	}
	login, err := s.kerberosLogin(set)
	if err != nil {
		return err
	}
	if s.keytab != "" {
		login.Keytab, login.UseCache = strings.TrimPrefix(s.keytab, "FILE:"), false // as klist and KRB5_KTNAME have it
	}
	if s.user != "" {
		if login.Principal, err = krbconfig.ParsePrincipal(s.user); err != nil {
			return wrongSecurity("--sasl-user: %v", err)
		}
	}
	login.Service = cmp.Or(s.service, login.Service)
	to.User = login.Principal.String()
	to.Secret = ""
	to.Kerberos = kerberos.NewInitiator(login)
	return nil
}

// kerberosLogin returns the login that the files of Kafka's clients describe.
func (s *SecurityFlags) kerberosLogin(set map[string]string) (login krbconfig.Login, err error) {
	login = krbconfig.Login{UseCache: true, Service: set["sasl.kerberos.service.name"], Environment: config.ClientKerberos()}
	var line *sasl.JAAS
	origin := "the JAAS file of KAFKA_OPTS"
	switch text := set["sasl.jaas.config"]; {
	case text != "" && strings.EqualFold(cmp.Or(set["sasl.mechanism"], sasl.GSSAPI), sasl.GSSAPI):
		origin = s.File + ": sasl.jaas.config"
		if line, err = sasl.ParseJAAS(text); err == nil {
			err = line.Check(sasl.GSSAPI)
		}
	case s.keytab == "":
		line, err = config.ClientLogin(sasl.GSSAPI)
	}
	if err == nil && line == nil && s.keytab == "" {
		origin, err = s.File, s.checkUnreadLogin(set)
	}
	var warnings []string
	if err == nil && line != nil {
		login, warnings, err = krbconfig.LoginOf(line, login.Service, login.Environment)
	}
	if err != nil {
		return login, wrongSecurity("%s: %v", origin, err)
	}
	for _, warning := range warnings {
		if !s.silent {
			cli.Tell("warning: %s: %s", origin, warning)
		}
	}
	return login, nil
}

// checkUnreadLogin refuses a file that describes its login with the settings of librdkafka. The
// command would ignore them, and act as the user of the ticket cache.
func (s *SecurityFlags) checkUnreadLogin(set map[string]string) error {
	isDefault := s.mechanism == "" && set["sasl.mechanism"] == ""
	switch other := set["sasl.mechanisms"]; {
	case isDefault && other != "" && !strings.EqualFold(other, sasl.GSSAPI):
		return errors.New("sasl.mechanisms is a setting of librdkafka; write sasl.mechanism, or use --sasl-mechanism")
	case set["sasl.kerberos.keytab"] != "":
		return errors.New("sasl.kerberos.keytab is a setting of librdkafka; name the keytab in sasl.jaas.config, or with --sasl-keytab")
	case set["sasl.kerberos.principal"] != "" && s.user == "":
		return errors.New("sasl.kerberos.principal is a setting of librdkafka; name the principal in sasl.jaas.config, or with --sasl-user")
	}
	return nil
}

// explainKerberos returns the failure for an error of a login with GSSAPI, or nil for other errors.
func explainKerberos(s *client.Security, err error) *cli.Failure {
	var own *kerberos.Error
	switch {
	case errors.As(err, &own) && errors.Is(own, kerberos.ErrNoKDC):
		return cli.NewFailure(cli.ExitFailed, "unreachable", own.Error(), "check that the KDC runs, and its address in krb5.conf")
	case errors.As(err, &own):
		return cli.NewFailure(cli.ExitDenied, "kerberos", own.Error(), "klist shows the ticket cache, and klist -k -e FILE a keytab")
	case s.Kerberos != nil && errors.Is(err, kerr.SaslAuthenticationFailed):
		// The library puts the text of the broker beside that of the error code.
		cause := strings.Trim(strings.Replace(err.Error(), kerr.SaslAuthenticationFailed.Error(), "", 1), ": ")
		return cli.NewFailure(cli.ExitDenied, "login_refused", fmt.Sprintf("the broker refused the Kerberos ticket: %s", cause),
			"the log of the broker has the reason")
	}
	return nil
}
