package brokerproc

import "testing"

// Among so many ports, the kernel would offer some of them twice.
func TestSuccessiveCallsGetDifferentAddresses(t *testing.T) {
	host, seen := IsolatedHost(), map[string]bool{}
	for range 600 {
		addresses, err := FreeAddresses(host)
		if err != nil || seen[addresses[0]] {
			t.Fatalf("call %d returns %v, %v", len(seen)+1, addresses, err)
		}
		seen[addresses[0]] = true
	}
}
