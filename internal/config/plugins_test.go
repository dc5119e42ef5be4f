package config

import (
	"strings"
	"testing"
)

func TestClassesThatWouldCheckClientsStopTheStart(t *testing.T) {
	base := []string{"listeners=SASL_SSL://127.0.0.1:9092", "sasl.enabled.mechanisms=SCRAM-SHA-512,OAUTHBEARER", "millrace.oauthbearer.allow.unsigned=true"}
	const own = "listener.name.sasl_ssl."
	for setting, refused := range map[string]bool{
		validator + "=com.example.Validator":                                         true,
		own + "oauthbearer." + validator + "=com.example.Validator":                  true,
		validator + "=" + kafkaSecurity + "oauthbearer.BrokerJwtValidator":           false,
		own + "scram-sha-512." + handler + "=com.example.Handler":                    true,
		own + "oauthbearer." + handler + "=" + bearerHandlers[0]:                     false,
		own + "authorizer.class.name=" + authorizerClasses[0]:                        true,
		own + "principal.builder.class=com.example.Builder":                          true,
		"ssl.trustmanager.algorithm=SPIFFE":                                          true,
		"ssl.trustmanager.algorithm=SunX509":                                         false,
		own + "ssl.provider=BCJSSE":                                                  true,
		"broker.interceptor.class=com.example.Interceptor":                           true,
		"confluent.record.validator.class=com.example.Validator":                     true,
		"confluent.metrics.reporter.sasl.login.callback.handler.class=com.example.H": false,
		"sasl.login.callback.handler.class=com.example.Login":                        false,
		own + "oauthbearer.sasl.jaas.config=" + kafkaSecurity + `oauthbearer.OAuthBearerLoginModule required unsecuredValidatorRequiredScope="a";`: true,
	} {
		name, _, _ := strings.Cut(setting, "=")
		if _, err := Load("", append(base, setting)); (err != nil) != refused || (refused && !strings.Contains(err.Error(), name)) {
			t.Errorf("%s: %v", setting, err)
		}
	}
	// Without a listener that would use it, the class checks nothing in Kafka either.
	if _, err := Load("", []string{validator + "=com.example.Validator"}); err != nil {
		t.Error(err)
	}
}

func TestChangesAtRunTimeDoNotSkipAPlugin(t *testing.T) {
	c, err := Load("", []string{"listeners=SASL_SSL://127.0.0.1:9092", "sasl.enabled.mechanisms=SCRAM-SHA-512", "millrace.oauthbearer.allow.unsigned=true",
		validator + "=com.example.Validator", "config.providers=env", "config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider"})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.CheckDynamic(map[string]string{mechanisms: "OAUTHBEARER"}, true); err == nil || !strings.Contains(err.Error(), validator) {
		t.Errorf("OAUTHBEARER without its validator: %v", err)
	}
	if _, err := CheckEffect(c, "listener.name.sasl_ssl.plain.sasl.jaas.config", `PlainLoginModule required user_a="${env:A}";`); err == nil {
		t.Error("a placeholder is accepted as a password")
	}
	if warning, err := CheckEffect(c, "listener.name.sasl_ssl.num.network.threads", "4"); err != nil || warning == "" {
		t.Errorf("threads of a listener: %q, %v", warning, err)
	}
}
