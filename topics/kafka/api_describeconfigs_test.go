package kafka

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

func init() {
	examples[kmsg.DescribeConfigs] = example{versions: "1-4", allowed: "reader", request: func(int16) kmsg.Request {
		return &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "orders", ConfigNames: []string{"retention.ms", "cleanup.policy"}}}}
	}}
}

func TestDescribeConfigs(t *testing.T) {
	const topic, broker = kmsg.ConfigResourceTypeTopic, kmsg.ConfigResourceTypeBroker
	serveWith(t, func(o *Options) { o.Retention = v1alpha1.Retention{Age: 7000e6} }, func(r *rig) {
		c := r.dial()
		describe := func(details bool, kind kmsg.ConfigResourceType, name string, names ...string) kmsg.DescribeConfigsResponseResource {
			return ask[*kmsg.DescribeConfigsResponse](c, &kmsg.DescribeConfigsRequest{IncludeSynonyms: details, IncludeDocumentation: details,
				Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name, ConfigNames: names}}}).Resources[0]
		}
		// Each value is followed by its source.
		values := func(x kmsg.DescribeConfigsResponseResource) (all []string) {
			for _, x := range x.Configs {
				text := fmt.Sprintf("%s=%s/%d", x.Name, *x.Value, x.Source)
				for _, s := range x.ConfigSynonyms {
					text += fmt.Sprintf("<%s=%s/%d", s.Name, *s.Value, s.Source)
				}
				all = append(all, text)
			}
			return all
		}
		ask[*kmsg.IncrementalAlterConfigsResponse](c, alterRequest(kmsg.IncrementalAlterConfigOpSet, "preallocate", "TRUE"))
		r.equal("a topic", values(describe(false, topic, "orders", "min.insync.replicas", "preallocate", "retention.ms", "unknown")),
			"[min.insync.replicas=2/5 preallocate=true/1 retention.ms=7000/4]")
		r.equal("synonyms", values(describe(true, topic, "orders", "preallocate")), "[preallocate=true/1<preallocate=true/1<log.preallocate=false/5]")
		r.equal("a broker", values(describe(false, broker, "2", "broker.id", "log.retention.ms", "message.max.bytes", "num.partitions")),
			"[broker.id=2/4 log.retention.ms=7000/4 message.max.bytes=1048576/5 num.partitions=1/5]")
		for _, details := range []bool{false, true} {
			all := describe(details, topic, "orders").Configs
			r.equal("settings", len(all), 37)
			for _, x := range append(all, describe(details, broker, "1").Configs...) {
				r.equal(x.Name+" is documented", orEmpty(x.Documentation) != "", details)
			}
		}
		r.equal("codes", []code{describe(false, broker, "").ErrorCode, describe(false, broker, "7").ErrorCode, describe(false, 77, "x").ErrorCode}, "[0 42 42]")
	})
}
