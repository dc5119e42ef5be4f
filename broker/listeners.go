package broker

import (
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/listen"
	"github.com/millrace/millrace/internal/node/login"
	"github.com/millrace/millrace/internal/web/schemaapi"
)

// newClientListeners connects the listeners for clients with their settings.
func (h *brokerHalf) newClientListeners() *listen.Service {
	return listen.New(listen.Options{
		Config: h.config, Log: h.log, Logins: h.listeners,
		Register: func(done func(error)) { h.registration.UpdateEndpoints(done) },
		CheckServices: func(c *config.Config, logins *login.Listeners) error {
			return schemaapi.CheckLogins(c, View{h}, logins)
		},
	})
}
