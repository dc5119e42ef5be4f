package config

import "os"

// SteadyVariable is the environment variable with which the tests of this module turn automatic
// demotions off by default. They also start earlier releases, which would refuse the setting.
const SteadyVariable = "TEST_MILLRACE_STEADY"

// steadyDefaults returns the defaults that SteadyVariable changes.
func steadyDefaults() map[string]string {
	if os.Getenv(SteadyVariable) == "" {
		return nil
	}
	return map[string]string{"millrace.demotion.enable": "false"}
}
