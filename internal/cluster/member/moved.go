package member

import "github.com/millrace/millrace/meta"

// ReportDirectories tells the controller in which directories replicas of this broker are. done is
// called when this node has the decision, or when no controller was found in time.
func (m *Member) ReportDirectories(found []meta.Found, done func()) {
	m.askController(&controllerRequest{Found: found, From: m.id}, func(*controllerResponse) { done() })
}
