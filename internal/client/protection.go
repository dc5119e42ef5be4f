package client

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/meta"
)

// ProtectedTopics reports for each topic whether it is protected from deletion. A topic whose
// settings cannot be read is left out.
func ProtectedTopics(ctx context.Context, broker kmsg.Requestor, names []string) map[string]bool {
	described, _ := DescribeSettings(ctx, broker, readableSettings(ctx, broker, names), meta.DeletionProtectionSetting)
	protected := map[string]bool{}
	for _, r := range described {
		protected[r.ResourceName] = slices.ContainsFunc(r.Configs, func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
			return c.Name == meta.DeletionProtectionSetting && OrEmpty(c.Value) == "true"
		})
	}
	return protected
}

// readableSettings returns the topics whose settings the user may read. The broker would log a
// denial for the others.
func readableSettings(ctx context.Context, broker kmsg.Requestor, names []string) (readable []Resource) {
	request := kmsg.NewPtrMetadataRequest()
	request.IncludeTopicAuthorizedOperations = true
	for _, name := range names {
		request.Topics = append(request.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	response, err := request.RequestWith(ctx, broker)
	if err != nil {
		return nil
	}
	for _, t := range response.Topics {
		if t.ErrorCode == 0 && t.AuthorizedOperations&(1<<meta.OpDescribeConfigs) != 0 {
			readable = append(readable, TopicResource(OrEmpty(t.Topic)))
		}
	}
	return readable
}
