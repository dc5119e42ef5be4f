package meta

// A subscription to the metrics of clients (KIP-714) is a resource with settings. It exists while
// it has a setting.

// EachSubscription calls f for every subscription, ordered by name, until f returns false. f must
// not change the map.
func (im *Image) EachSubscription(f func(name string, settings map[string]string) bool) {
	im.settings.each(func(r Resource, settings map[string]string) bool {
		return r.Type < SubscriptionResource || (r.Type == SubscriptionResource && f(r.Name, settings))
	})
}

// HasSubscriptions reports whether a subscription exists.
func (im *Image) HasSubscriptions() (found bool) {
	im.EachSubscription(func(string, map[string]string) bool {
		found = true
		return false
	})
	return found
}
