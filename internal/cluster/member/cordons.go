package member

import "github.com/millrace/millrace/meta"

// ReportCordons tells the controller the cordoned log directories of this broker, if the image has
// others. done runs when this node has the decision, or gives up. It must not be called on an event
// loop.
func (br *Broker) ReportCordons(im *meta.Image, done func()) {
	r := br.cordons()
	if meta.ChangeCordons(im, &r) == nil {
		done()
		return
	}
	br.client.askController(&controllerRequest{Cordons: &r}, func(*controllerResponse) { done() }) // repeatCordons checks the result
}

// repeatCordons makes up for a report that was lost, or that had to wait for the level of the cluster.
func (br *Broker) repeatCordons() {
	if !br.reportsCordons.Swap(true) {
		br.ReportCordons(br.image(), func() { br.reportsCordons.Store(false) })
	}
}

func (br *Broker) cordons() (r meta.CordonReport) {
	if br.options.Cordons != nil {
		r = br.options.Cordons()
	}
	r.Broker, r.Incarnation = br.id, br.o.Incarnation
	return r
}

// registerCordonsAlone completes the registration of a node that runs alone.
func (br *Broker) registerCordonsAlone() error {
	r := br.cordons()
	if meta.ChangeCordons(br.image(), &r) == nil {
		return nil
	}
	result := make(chan error, 1)
	br.quorum.Propose(func(im *meta.Image, _ int64) ([]meta.Record, error) { return meta.ChangeCordons(im, &r), nil },
		func(_ *meta.Image, err error) { result <- err })
	return <-result
}
