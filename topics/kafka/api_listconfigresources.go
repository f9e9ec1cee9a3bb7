package kafka

import (
	"context"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

func init() {
	apis[kmsg.ListConfigResources] = api{
		oldest: 0, newest: 1, need: access.NeedRead,
		layout: layout{array(i8).since(1)},
		handle: responds((*conn).listConfigResources),
	}
}

// listConfigResources lists the brokers, and the topics that the client may read. Wiber has no
// resources of the other types. Version 0 asks only for one of those, the subscriptions to metrics.
func (c *conn) listConfigResources(ctx context.Context, req *kmsg.ListConfigResourcesRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.ListConfigResourcesResponse)
	for _, kind := range req.ResourceTypes {
		switch kmsg.ConfigResourceType(kind) {
		case kmsg.ConfigResourceTypeTopic, kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeBrokerLogger,
			kmsg.ConfigResourceTypeClientMetrics, kmsg.ConfigResourceTypeGroupConfig:
		default:
			resp.ErrorCode = unsupportedVersion
			return resp
		}
	}
	wants := func(kind kmsg.ConfigResourceType) bool {
		return req.Version > 0 && (len(req.ResourceTypes) == 0 || slices.Contains(req.ResourceTypes, int8(kind)))
	}
	add := func(kind kmsg.ConfigResourceType, name string) {
		resp.ConfigResources = append(resp.ConfigResources, kmsg.ListConfigResourcesResponseConfigResource{Name: name, Type: int8(kind)})
	}
	if wants(kmsg.ConfigResourceTypeBroker) {
		for _, b := range c.view().up {
			add(kmsg.ConfigResourceTypeBroker, strconv.Itoa(b.ID))
		}
	}
	if !wants(kmsg.ConfigResourceTypeTopic) {
		return resp
	}
	if _, err := c.backend.Barrier(ctx, wire.ReadLinearizable, []backend.MinIndex{{Group: backend.Catalogue}}); err != nil {
		resp.ErrorCode = requestTimedOut
		return resp
	}
	const pageSize = 1000
	for page := c.backend.Topics("", pageSize); len(page) > 0; page = c.backend.Topics(page[len(page)-1].Name, pageSize) {
		if c.reserve(ctx, (len(resp.ConfigResources)+len(page))*elementBytes) != nil {
			return nil
		}
		for _, t := range page {
			if c.who.May(access.NeedRead, t.Name) {
				add(kmsg.ConfigResourceTypeTopic, t.Name)
			}
		}
	}
	return resp
}
