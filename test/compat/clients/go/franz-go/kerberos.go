package main

import (
	"errors"
	"os"

	"github.com/jcmturner/gokrb5/v8/client"
	"github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/kerberos"

	"github.com/millrace/millrace/test/compat/clients/go/contract"
)

// withKeytab returns franz-go's own mechanism for Kerberos.
func withKeytab(l *contract.Login) sasl.Mechanism {
	keys, keysErr := keytab.Load(l.Keytab)
	conf, confErr := config.Load(os.Getenv("KRB5_CONFIG"))
	if err := errors.Join(keysErr, confErr); err != nil {
		panic(err)
	}
	return kerberos.Auth{Client: client.NewWithKeytab(l.User, contract.Realm, keys, conf, client.DisablePAFXFAST(true)), Service: "kafka"}.AsMechanism()
}
