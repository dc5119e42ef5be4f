package wire

// Decode reads the body of a response. A broker needs this for one response of the controller, to
// which it adds the results for its own loggers.
func (x *IncrementalAlterConfigsResponse) Decode(version int16, body []byte) error {
	const minResource = 5 // bytes
	d, flex := newDecoder(body), version >= 1
	x.ThrottleTimeMs, x.Responses = d.int32(), nil
	for range d.count(flex, false, minResource) {
		r := x.AddResource()
		r.ErrorCode, r.ErrorMessage = d.code(), d.nullString(flex, true)
		r.ResourceType, r.ResourceName = d.int8(), d.string(flex)
		if flex {
			d.skipTags()
		}
	}
	if flex {
		d.skipTags()
	}
	return d.finish("IncrementalAlterConfigs", version)
}
