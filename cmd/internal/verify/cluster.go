package verify

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/client"
)

// requestTimeout limits a request that is not part of the workload.
const requestTimeout = 30 * time.Second

// Cluster is a Wiber cluster, as its clients reach it.
type Cluster struct {
	// API is a client of the controller, with the cluster's name. Its HTTP client and its clock are
	// used for the nodes too.
	API   *apiclient.Client
	Nodes []v1alpha1.NodeSpec
	// Dial and Login are those of client.Options, and may be nil.
	Dial  func(ctx context.Context, address string) (net.Conn, error)
	Login func() (name, password string, err error)
}

// Names returns the ids of the nodes.
func (c *Cluster) Names() (names []string) {
	for _, n := range c.Nodes {
		names = append(names, n.ID)
	}
	return names
}

// client returns a client that uses only these nodes, beginning with the first.
func (c *Cluster) client(o client.Options, nodes ...v1alpha1.NodeSpec) (*client.Client, error) {
	for _, n := range nodes {
		o.Nodes = append(o.Nodes, net.JoinHostPort(n.Host, strconv.Itoa(n.Port)))
	}
	o.OnlyNodes, o.Clock, o.Dial, o.Login = true, c.API.Clock, c.Dial, c.Login
	return client.New(o)
}

// nodeAPI returns a client of a node's HTTP port.
func (c *Cluster) nodeAPI(n v1alpha1.NodeSpec) *apiclient.Client {
	return &apiclient.Client{Base: "http://" + net.JoinHostPort(n.Host, strconv.Itoa(n.HTTPPort)), HTTP: c.API.HTTP, Clock: c.API.Clock}
}

// createTopic creates a topic with the settings that set makes, and returns the shard of each partition.
func (c *Cluster) createTopic(ctx context.Context, name string, set func(*v1alpha1.TopicSpec)) (shards []int, err error) {
	topic := v1alpha1.NewTopic()
	topic.Name, topic.Spec.DeletionPolicy = name, v1alpha1.DeletionDelete
	set(&topic.Spec)
	partitions := topic.Spec.Partitions
	err = retry(ctx, c.API.Clock, requestTimeout, func(ctx context.Context) error {
		if _, err := c.API.Put(ctx, topic, nil); err != nil {
			return err
		}
		if err := c.API.Get(ctx, apiclient.ObjectPath(v1alpha1.KindTopic, name), nil, topic); err != nil {
			return err
		}
		if len(topic.Status.Partitions) != partitions {
			return errors.New("its partitions are not ready")
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("create topic %s: %w", name, err)
	}
	for _, p := range topic.Status.Partitions {
		shards = append(shards, p.Shard)
	}
	return shards, nil
}

// deleteTopics deletes the topics and the consumer group of a run, if they exist.
func (c *Cluster) deleteTopics(ctx context.Context, run string) error {
	var errs []error
	for _, object := range [][2]string{{"group", run}, {"topic", run}, {"topic", tableOf(run)}} {
		kind, name := object[0], object[1]
		err := retry(ctx, c.API.Clock, requestTimeout, func(ctx context.Context) error {
			_, err := c.API.Do(ctx, http.MethodDelete, apiclient.Path+kind+"s/"+url.PathEscape(name), nil, nil)
			if apiclient.RefusalCode(err) == http.StatusNotFound {
				return nil
			}
			return err
		})
		if err != nil {
			errs = append(errs, fmt.Errorf(`%[1]s %[2]s was not deleted; use "wiberctl delete %[1]s %[2]s": %[3]w`, kind, name, err))
		}
	}
	return errors.Join(errs...)
}

// retry calls request until it succeeds or the limit has passed, and returns its last error. It
// gives up at once if the controller says that the request itself is wrong.
func retry(ctx context.Context, clock timesvc.Clock, limit time.Duration, request func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		err := request(ctx)
		code := apiclient.RefusalCode(err)
		if err == nil || code/100 == 4 && code != http.StatusConflict && code != http.StatusNotFound || !pause(ctx, clock, 200*time.Millisecond) {
			return err
		}
	}
}

// pause waits for d, and reports whether ctx is still open.
func pause(ctx context.Context, clock timesvc.Clock, d time.Duration) bool {
	timer := clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C():
	}
	return ctx.Err() == nil
}
