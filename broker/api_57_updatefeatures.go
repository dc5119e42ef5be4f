package broker

import (
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// UpdateFeatures, versions 0-2: changes the finalized levels of features.
//
//   - transaction.version, group.version, share.version and streams.version can be raised and
//     lowered. The other features cannot be changed.
//   - Up to version 1, the response has a result for each feature.

func (h *controllerHalf) handleUpdateFeatures(c *call, req *wire.UpdateFeaturesRequest) {
	updates := make([]meta.FeatureUpdate, len(req.FeatureUpdates))
	for i := range updates {
		u := &req.FeatureUpdates[i]
		updates[i] = meta.FeatureUpdate{Name: u.Feature, Level: u.MaxVersionLevel, Type: meta.UpgradeType(u.UpgradeType)}
		if c.header.Version == 0 && u.AllowDowngrade {
			updates[i].Type = meta.SafeDowngrade
		}
	}
	h.propose(c, func(im *meta.Image, _ int64) ([]meta.Record, error) {
		if !c.allowedOnCluster(meta.OpAlter) {
			return nil, errClusterDenied
		}
		rs, err := meta.UpdateFeatures(im, updates, h.id)
		if req.ValidateOnly {
			rs = nil
		}
		return rs, err
	}, func(err error) response {
		resp := new(wire.UpdateFeaturesResponse)
		resp.Default()
		if err != nil {
			resp.ErrorCode, resp.ErrorMessage = controllerError(err)
		} else if c.header.Version <= 1 {
			for _, u := range updates {
				resp.AddResult().Feature = u.Name
			}
		}
		return resp
	})
}
