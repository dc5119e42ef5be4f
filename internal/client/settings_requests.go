package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// resourcesPerRequest limits the size of one request for settings.
const resourcesPerRequest = 1000

// BrokerResource returns the resource of one broker.
func BrokerResource(id int32) Resource {
	return Resource{kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(id))}
}

// TopicResource returns the resource of a topic.
func TopicResource(name string) Resource { return Resource{kmsg.ConfigResourceTypeTopic, name} }

// Resources applies BrokerResource or TopicResource to a list.
func Resources[T any](list []T, resource func(T) Resource) []Resource {
	all := make([]Resource, len(list))
	for i, one := range list {
		all[i] = resource(one)
	}
	return all
}

// SettingsRequest returns a request for the named settings of resources. Without names it asks for
// all settings.
func SettingsRequest(resources []Resource, names ...string) *kmsg.DescribeConfigsRequest {
	request := kmsg.NewPtrDescribeConfigsRequest()
	for _, r := range resources {
		one := kmsg.NewDescribeConfigsRequestResource()
		one.ResourceType = r.Kind
		one.ResourceName = r.Name
		one.ConfigNames = names
		request.Resources = append(request.Resources, one)
	}
	return request
}

// DescribeSettings returns the named settings of any number of resources. The caller checks the
// error code of each resource.
func DescribeSettings(ctx context.Context, broker kmsg.Requestor, resources []Resource, names ...string) ([]kmsg.DescribeConfigsResponseResource, error) {
	var all []kmsg.DescribeConfigsResponseResource
	for batch := range slices.Chunk(resources, resourcesPerRequest) {
		response, err := SettingsRequest(batch, names...).RequestWith(ctx, broker)
		if err != nil {
			return nil, err
		}
		all = append(all, response.Resources...)
	}
	return all, nil
}

// SettingsChange returns the part of a request that sets values, and deletes those that are nil.
func SettingsChange(r Resource, values map[string]*string) kmsg.IncrementalAlterConfigsRequestResource {
	one := kmsg.NewIncrementalAlterConfigsRequestResource()
	one.ResourceType, one.ResourceName = r.Kind, r.Name
	for name, value := range values {
		c := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
		c.Name, c.Value = name, value
		if value == nil {
			c.Op = kmsg.IncrementalAlterConfigOpDelete
		}
		one.Configs = append(one.Configs, c)
	}
	return one
}

// AlterSettings sends any number of changes, and returns the first refusal. It ignores topics that
// were deleted. With several changes, the error begins with the name of the resource.
func AlterSettings(ctx context.Context, broker kmsg.Requestor, changes ...kmsg.IncrementalAlterConfigsRequestResource) error {
	for batch := range slices.Chunk(changes, resourcesPerRequest) {
		request := kmsg.NewPtrIncrementalAlterConfigsRequest()
		request.Resources = batch
		response, err := request.RequestWith(ctx, broker)
		if err != nil {
			return err
		}
		for _, r := range response.Resources {
			switch err := CodeError(r.ErrorCode, r.ErrorMessage); {
			case err == nil, errors.Is(err, kerr.UnknownTopicOrPartition):
			case len(changes) == 1:
				return err
			default:
				return fmt.Errorf("%s: %w", Resource{r.ResourceType, r.ResourceName}, err)
			}
		}
	}
	return nil
}
