package broker

import (
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
)

// groupConfig returns the settings of a group in an image.
func (n *Node) groupConfig(im *meta.Image, groupID string) config.GroupScope {
	return config.GroupOf(n.config, im.Config(meta.Resource{Type: meta.GroupResource, Name: groupID}))
}
