package broker

import (
	"math/rand/v2"

	"github.com/millrace/millrace/internal/node/backupapi"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/wire"
)

// The request of millrace backup for the complete metadata (package export), version 0.
//
//   - With an authorizer, only super users get the metadata. No ACL allows the request.
//   - Without an authorizer there are no super users. Every client gets the metadata, but without
//     credentials and passwords.
//   - The request may pause EndTxn, so that the backup finds all coordinators at one moment.
//   - A cluster that may share its id first chooses its folder, which also identifies its backups.
//   - The request is not served on the controller listener, and is never forwarded.

func (n *Node) handleExport(conn *netio.Conn, reply *netio.Reply, header wire.Header, body []byte) {
	request, err := backupapi.DecodeRequest(body)
	if err != nil {
		n.metrics.unknown.Add(1)
		reply.Abort(err)
		return
	}
	reply.Buf = wire.AppendResponseHeader(reply.Buf, header.Key, header.Version, header.CorrelationID)
	rules, principal := n.permissions.rules, conn.Context.(*client).auth.Principal.String()
	if rules != nil && !rules.IsSuper(principal) {
		if n.permissions.denials.first(n.now(), denial{principal: principal}) {
			n.log.Info("a backup was denied", "principal", principal, "remedy", "add the principal to super.users")
		}
		reply.Buf = backupapi.AppendRefusal(reply.Buf)
		reply.Send()
		return
	}
	if request.Pauses {
		n.broker.transactions.Ends.Pause(request.Pause)
	}
	if rules != nil && request.Known < 0 {
		n.log.Info("a backup reads the metadata with the credentials of all users", "principal", principal, "client", conn.RemoteAddr())
	}
	conn.Hold() // A client has one request at a time with the workers.
	respond := func() {
		n.workers.AdminLarge.Go(func() { // the image may be very large
			defer conn.Post(conn.Unhold)
			reply.Buf = backupapi.AppendResponse(reply.Buf, n.image(), request.Known, rules != nil)
			reply.Send()
		})
	}
	if request.Known >= 0 || !n.image().CanChooseBucketFolder() {
		respond()
		return
	}
	// After an error the image lacks the folder, and the backup asks again.
	n.broker.member.Client.ChangeRemote(&meta.RemoteChange{Folder: &meta.BucketFolderChange{Random: rand.Uint64()}}, func(error) { respond() })
}
