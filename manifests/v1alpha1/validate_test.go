package v1alpha1

import (
	"reflect"
	"strings"
	"testing"
	"time"
)

// demo returns a valid cluster of three nodes with defaults, after applying change.
func demo(change func(*Cluster)) *Cluster {
	c := NewCluster()
	c.Name = "demo"
	c.Spec.Nodes = []NodeSpec{
		{ID: "n1", Host: "127.0.0.1", Port: 9101},
		{ID: "n2", Host: "127.0.0.1", Port: 9102},
		{ID: "n3", Host: "127.0.0.1", Port: 9103},
	}
	if change != nil {
		change(c)
	}
	c.Default()
	return c
}

func TestReplicasBecomeNodes(t *testing.T) {
	c := NewCluster()
	c.Name = "demo"
	c.Spec.Replicas = 3
	c.Default()
	if got, want := c.Spec, demo(nil).Spec; len(got.Nodes) != 3 || got.Replicas != 0 || got.ReplicationFactor != 3 ||
		got.Nodes[0].Host != want.Nodes[0].Host || got.Nodes[2].Port != 9103 || got.Nodes[1].PeerPort != 9202 || got.Nodes[1].HTTPPort != 9302 {
		t.Errorf("got %+v", got)
	}
	before := c.Clone()
	c.Default()
	if !reflect.DeepEqual(before, c) {
		t.Errorf("a second Default changed %+v to %+v", before.Spec, c.Spec)
	}
	if err := c.Validate().Err(); err != nil {
		t.Error(err)
	}
}

func TestDefaultReplicationFactor(t *testing.T) {
	for replicas, want := range map[int]int{1: 1, 2: 2, 3: 3, 5: 5} {
		c := NewCluster()
		c.Spec.Replicas = replicas
		c.Default()
		if c.Spec.ReplicationFactor != want {
			t.Errorf("%d nodes: got %d", replicas, c.Spec.ReplicationFactor)
		}
	}
}

func TestValidateCluster(t *testing.T) {
	five := func(c *Cluster) { c.Spec.Nodes = nil; c.Spec.Replicas = 5 }
	for _, tc := range []struct {
		name   string
		change func(*Cluster)
		want   []string // prefixes of the expected errors; empty if the cluster is valid
	}{
		{"a valid cluster", nil, nil},
		{"five nodes with their factor", func(c *Cluster) { five(c); c.Spec.ReplicationFactor = 5 }, nil},
		{"five nodes without it", five, nil},
		{"a factor below the nodes", func(c *Cluster) { five(c); c.Spec.ReplicationFactor = 3 }, []string{"spec.replicationFactor: is 3, but a value below the number of nodes, 5, is not supported yet; remove the field"}},
		{"a factor above the nodes", func(c *Cluster) { c.Spec.ReplicationFactor = 4 }, []string{"spec.replicationFactor: is 4; with 3 nodes the range is 1 to 3"}},
		{"no name", func(c *Cluster) { c.Name = "" }, []string{`metadata.name: "" is not a valid cluster name`}},
		{"a name that leaves its folder", func(c *Cluster) { c.Name = "../x" }, []string{"metadata.name:"}},
		{"a namespace", func(c *Cluster) { c.Namespace = "x" }, []string{"metadata.namespace:"}},
		{"no nodes", func(c *Cluster) { c.Spec.Nodes = nil }, []string{"spec.nodes: is empty; add at least one node, or use replicas: 3"}},
		{"nodes and replicas", func(c *Cluster) { c.Spec.Replicas = 3 }, []string{"spec.replicas: cannot be used together with spec.nodes"}},
		{"a billion replicas", func(c *Cluster) { c.Spec.Nodes = nil; c.Spec.Replicas = 1e9 }, []string{"spec.replicas: is 1000000000; the range is 1 to 99"}},
		{"a bad id", func(c *Cluster) { c.Spec.Nodes[1].ID = "N2" }, []string{`spec.nodes[1].id: "N2" is not a valid node id`}},
		{"the same id twice", func(c *Cluster) { c.Spec.Nodes[2].ID = "n1" }, []string{"spec.nodes[2].id: n1 is already the id of spec.nodes[0]"}},
		{"no host", func(c *Cluster) { c.Spec.Nodes[0].Host = "" }, []string{"spec.nodes[0].host: is empty"}},
		{"every address", func(c *Cluster) { c.Spec.Nodes[0].Host = "0.0.0.0" }, []string{"spec.nodes[0].host: is 0.0.0.0; use an address"}},
		{"a host with a port", func(c *Cluster) { c.Spec.Nodes[0].Host = "a:1" }, []string{`spec.nodes[0].host: "a:1" is neither`}},
		{"a broken address", func(c *Cluster) { c.Spec.Nodes[0].Host = "127.0.0.256" }, []string{"spec.nodes[0].host:"}},
		{"an IPv6 address and a name", func(c *Cluster) {
			c.Spec.Nodes[0].Host = "2001:db8::1"
			c.Spec.Nodes[1].Host = "db-1.example.com"
			c.Spec.Nodes[2].Host = "10.0.0.3"
		}, nil},
		{"three kinds of loopback", func(c *Cluster) { c.Spec.Nodes[0].Host = "::1"; c.Spec.Nodes[1].Host = "localhost" }, nil},
		{"loopback and another host", func(c *Cluster) { c.Spec.Nodes[0].Host = "10.0.0.1" },
			[]string{"spec.nodes[1].host: is 127.0.0.1, which node n1 on 10.0.0.1 cannot reach; use loopback addresses for all nodes or for none"}},
		{"no port", func(c *Cluster) { c.Spec.Nodes[0].Port = 0 }, []string{"spec.nodes[0].port: is 0; a port is 1 to 65535"}},
		{"a high port", func(c *Cluster) { c.Spec.Nodes[0].Port = 65400 }, []string{"spec.nodes[0].port: is 65400, so httpPort would be 65600 (port+200), over 65535; use a lower port, or set httpPort"}},
		{"a port too high for the Kafka port", func(c *Cluster) { c.Spec.Nodes[0].Port = 65236 }, []string{"spec.nodes[0].port: is 65236, so kafkaPort would be 65536 (port+300), over 65535; use a lower port, or set kafkaPort"}},
		{"a high port with Kafka's usual port", func(c *Cluster) { c.Spec.Nodes[0].Port = 65236; c.Spec.Nodes[0].KafkaPort = 9092 }, nil},
		{"a Kafka port that another node derives", func(c *Cluster) { c.Spec.Nodes[1].KafkaPort = 9401 }, []string{"spec.nodes[1].kafkaPort: 9401 on 127.0.0.1 is already the kafkaPort of spec.nodes[0] (port+300)"}},
		{"advertised addresses", advertise("localhost:9092", "[::1]:9092", "127.0.0.1:9403"), nil},
		{"bad advertised addresses", advertise("kafka", "kafka:65536", "0.0.0.0:9092"), []string{
			`spec.nodes[0].kafkaAdvertise: is "kafka"; use host:port`, `spec.nodes[1].kafkaAdvertise: is "kafka:65536"`, "spec.nodes[2].kafkaAdvertise: is 0.0.0.0; use an address"}},
		{"the same advertised address twice", advertise("kafka:9092", "Kafka:9092"), []string{"spec.nodes[1].kafkaAdvertise: Kafka:9092 is already the Kafka address of spec.nodes[0]"}},
		{"advertising another node's port", advertise("localhost:9402"), []string{"spec.nodes[0].kafkaAdvertise: localhost:9402 is already the Kafka address of spec.nodes[1]"}},
		{"a high peer port", func(c *Cluster) { c.Spec.Nodes[0].PeerPort = 70000 }, []string{"spec.nodes[0].peerPort: is 70000; a port is 1 to 65535"}},
		{"the same port twice", func(c *Cluster) { c.Spec.Nodes[1].Port = 9101 }, []string{"spec.nodes[1].port: 9101 on 127.0.0.1 is already the port of spec.nodes[0]"}},
		{"a port that another node derives", func(c *Cluster) { c.Spec.Nodes[1].Port = 9201 }, []string{"spec.nodes[1].port: 9201 on 127.0.0.1 is already the peerPort of spec.nodes[0] (port+100)"}},
		{"derived ports that meet", func(c *Cluster) { c.Spec.Nodes[1].Port = 9000; c.Spec.Nodes[0].HTTPPort = 9200 },
			[]string{"spec.nodes[1].port: is 9000, so httpPort is 9200 (port+200), which on 127.0.0.1 is already the httpPort of spec.nodes[0]"}},
		{"a node's own ports that meet", func(c *Cluster) { c.Spec.Nodes[0].HTTPPort = 9101 }, []string{"spec.nodes[0].httpPort: 9101 on 127.0.0.1 is already the port of spec.nodes[0]"}},
		{"the same port by another name", func(c *Cluster) { c.Spec.Nodes[1].Host = "LocalHost"; c.Spec.Nodes[1].Port = 9101 }, []string{"spec.nodes[1].port: 9101 on LocalHost is already"}},
		{"the same port on another address", func(c *Cluster) { c.Spec.Nodes[1].Host = "127.0.0.2"; c.Spec.Nodes[1].Port = 9101 }, nil},
		{"valid labels", func(c *Cluster) { c.Spec.Nodes[2].Labels = map[string]string{"example.com/zone": "a-1", "x": ""} }, nil},
		{"a bad label", func(c *Cluster) { c.Spec.Nodes[2].Labels = map[string]string{"zo ne": "a b"} }, []string{`spec.nodes[2].labels: "zo ne"`, `spec.nodes[2].labels.zo ne: "a b"`}},
		{"a bad annotation", func(c *Cluster) { c.Annotations = map[string]string{"/": strings.Repeat("x", 70000)} }, []string{"metadata.annotations:", "metadata.annotations: have 70001 bytes"}},
		{"no shards", func(c *Cluster) { c.Spec.Shards = 0 }, []string{"spec.shards: is 0; the range is 1 to 1024"}},
		{"a home folder", func(c *Cluster) { c.Spec.DataRoot = "~/data" }, []string{"spec.dataRoot: is ~/data; only ~/ is expanded, and only in a file that wiberctl reads; use the full path"}},
		{"a variable in the data root", func(c *Cluster) { c.Spec.DataRoot = "$HOME/data" }, []string{"spec.dataRoot: is $HOME/data; variables are not expanded in a file; use the full path"}},
		{"no data root", func(c *Cluster) { c.Spec.DataRoot = "" }, []string{"spec.dataRoot:"}},
		{"a bad policy", func(c *Cluster) { c.Spec.RestartPolicy = "always" }, []string{`spec.restartPolicy: is "always"; supported values: Always, OnFailure, Never`}},
		{"an initial back-off above the maximum", func(c *Cluster) { c.Spec.Backoff.Initial = Duration(2 * time.Minute) }, []string{"spec.backoff.max: is 1m, less than backoff.initial, 2m"}},
		{"no back-off", func(c *Cluster) { c.Spec.Backoff = Backoff{} }, []string{"spec.backoff.initial: is 0s; the range is 10ms to 1h", "spec.backoff.max:"}},
		{"no grace", func(c *Cluster) { c.Spec.TerminationGracePeriod = 0 }, nil},
		{"a short election timeout", func(c *Cluster) { c.Spec.ElectionTimeout = Duration(time.Millisecond) }, []string{"spec.electionTimeout: is 1ms; the range is 100ms to 1m"}},
		{"a short retention", func(c *Cluster) { c.Spec.Retention.Age = 1 }, []string{"spec.retention.age: is 1ns; the range is 1s to 876000h"}},
		{"a short scrub interval", func(c *Cluster) { c.Spec.ScrubInterval = Duration(time.Minute) }, []string{"spec.scrubInterval: is 1m; the range is 1h to 8784h; 0s turns it off"}},
		{"little memory", func(c *Cluster) { c.Spec.Memory = 64e6 }, []string{"spec.memory: is 64MB; the range is 128MiB to 1024GiB"}},
		{"small segments", func(c *Cluster) { c.Spec.SegmentSize = 512 << 10 }, []string{"spec.segmentSize: is 512KiB; use a multiple of 4KiB from 1MiB to 1GiB"}},
		{"large segments", func(c *Cluster) { c.Spec.SegmentSize = 2 << 30 }, []string{"spec.segmentSize: is 2GiB; use a multiple of 4KiB from 1MiB to 1GiB"}},
		{"an odd segment size", func(c *Cluster) { c.Spec.SegmentSize = 10e6 }, []string{"spec.segmentSize: is 10MB; use a multiple of 4KiB from 1MiB to 1GiB"}},
		{"no scrub", func(c *Cluster) { c.Spec.ScrubInterval = 0 }, nil},
		{"no ids", func(c *Cluster) { c.Spec.DedupIDs = 0 }, []string{"spec.dedupIds: is 0;"}},
	} {
		t.Run(tc.name, func(t *testing.T) { expect(t, demo(tc.change).Validate(), tc.want) })
	}
}

func advertise(addrs ...string) func(*Cluster) {
	return func(c *Cluster) {
		for i, addr := range addrs {
			c.Spec.Nodes[i].KafkaAdvertise = addr
		}
	}
}

func TestKafkaBootstrap(t *testing.T) {
	c := demo(func(c *Cluster) {
		c.Spec.Nodes[0].KafkaPort = 9092
		c.Spec.Nodes[1].KafkaAdvertise = "[::1]:19092"
	})
	if got, want := c.Spec.KafkaBootstrap(), "127.0.0.1:9092,[::1]:19092,127.0.0.1:9403"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func expect(t *testing.T, errs FieldErrors, want []string) {
	t.Helper()
	for i := range max(len(errs), len(want)) {
		switch {
		case i >= len(errs):
			t.Errorf("no error, want %q", want[i])
		case i >= len(want):
			t.Errorf("unexpected error %q", errs[i].Error())
		case !strings.HasPrefix(errs[i].Error(), want[i]):
			t.Errorf("got  %q\nwant %q…", errs[i].Error(), want[i])
		}
	}
	if (errs.Err() != nil) != (len(want) > 0) {
		t.Errorf("Err() is %v", errs.Err())
	}
}

func TestValidateUpdateOfACluster(t *testing.T) {
	for _, tc := range []struct {
		name   string
		change func(*Cluster)
		want   []string
	}{
		{"no change", nil, nil},
		{"other settings", func(c *Cluster) {
			c.Spec.Nodes[0].Host = "localhost"
			c.Spec.Nodes[0].KafkaPort = 9092
			c.Spec.Nodes[1].KafkaAdvertise = "kafka:9092"
			c.Spec.Nodes[2].Stopped = true
			c.Spec.ElectionTimeout = Duration(2 * time.Second)
			c.Spec.AutoCreateTopics = false
			c.Spec.DataRoot = ".data/"
		}, nil},
		{"other shards", func(c *Cluster) { c.Spec.Shards = 8 }, []string{"spec.shards: is immutable: cannot change from 4 to 8"}},
		{"another data root", func(c *Cluster) { c.Spec.DataRoot = "/var/wiber" }, []string{"spec.dataRoot: is immutable: cannot change from .data to /var/wiber"}},
		{"other ports", func(c *Cluster) { c.Spec.Nodes[0].Port, c.Spec.Nodes[1].HTTPPort = 9111, 9999 }, nil},
		{"another host", func(c *Cluster) { c.Spec.Nodes[1].Host = "127.0.0.2" }, nil},
		{"a fourth node", func(c *Cluster) {
			c.Spec.Nodes = append(c.Spec.Nodes, NodeSpec{ID: "n4", Host: "127.0.0.1", Port: 9104})
		}, nil},
		{"a removed node", func(c *Cluster) { c.Spec.Nodes = c.Spec.Nodes[:2] }, nil},
		{"another id", func(c *Cluster) { c.Spec.Nodes[0].ID = "a" }, nil},
	} {
		t.Run(tc.name, func(t *testing.T) { expect(t, demo(tc.change).ValidateUpdate(demo(nil)), tc.want) })
	}
}

func TestValidateStored(t *testing.T) {
	expect(t, demo(nil).ValidateStored(), []string{"spec.dataRoot: .data is a relative path"})
	expect(t, demo(func(c *Cluster) { c.Spec.DataRoot = "/srv/wiber" }).ValidateStored(), nil)
}

func TestValidateAmong(t *testing.T) {
	other := func(change func(*Cluster)) *Cluster {
		return demo(func(c *Cluster) {
			c.Name = "second"
			for i := range c.Spec.Nodes {
				c.Spec.Nodes[i].Host = "127.0.0.2"
			}
			c.Spec.DataRoot = "/srv/second"
			if change != nil {
				change(c)
			}
		})
	}
	first := *demo(func(c *Cluster) { c.Spec.DataRoot = "/srv/first" })
	expect(t, other(nil).ValidateAmong([]Cluster{first}), nil)
	expect(t, other(func(c *Cluster) { c.Spec.Nodes[0] = NodeSpec{ID: "n1", Host: "127.0.0.1", Port: 9002} }).ValidateAmong([]Cluster{first}),
		[]string{"spec.nodes[0].port: is 9002, so peerPort is 9102 (port+100), which on 127.0.0.1 is already the port of node n2 of cluster demo"})
	expect(t, other(func(c *Cluster) { c.Spec.DataRoot = "/srv/first/n2" }).ValidateAmong([]Cluster{first}),
		[]string{"spec.dataRoot: the folder /srv/first/n2 is used by node n2 of cluster demo; use another data root"})
	expect(t, first.ValidateAmong([]Cluster{first}), nil)
}

func TestValidateTopic(t *testing.T) {
	for _, tc := range []struct {
		name   string
		change func(*Topic)
		want   []string
	}{
		{"the defaults", func(*Topic) {}, nil},
		{"other valid values", func(x *Topic) {
			x.Namespace = "demo"
			x.Spec = TopicSpec{Partitions: 16, DedupWindow: 0, MaxMessageBytes: 100, DeletionPolicy: DeletionDelete}
		}, nil},
		{"a bad name", func(x *Topic) { x.Name = "a/b" }, []string{`metadata.name: "a/b" is not a valid topic name`}},
		{"the name .", func(x *Topic) { x.Name = "." }, []string{`metadata.name: "." is not a valid topic name`}},
		{"the name ..", func(x *Topic) { x.Name = ".." }, []string{`metadata.name: ".." is not a valid topic name`}},
		{"the name ...", func(x *Topic) { x.Name = "..." }, nil},
		{"a long name", func(x *Topic) { x.Name = strings.Repeat("x", 250) }, []string{"metadata.name:"}},
		{"labels", func(x *Topic) { x.Labels = map[string]string{"team": "a"} }, []string{"metadata.labels: are not supported for topics; use annotations instead"}},
		{"a bad namespace", func(x *Topic) { x.Namespace = "De mo" }, []string{"metadata.namespace:"}},
		{"no partitions", func(x *Topic) { x.Spec.Partitions = 0 }, []string{"spec.partitions: is 0; the range is 1 to 10000"}},
		{"an endless window", func(x *Topic) { x.Spec.DedupWindow = MaxDedupWindow + 1 }, []string{"spec.dedupWindow:"}},
		{"huge messages", func(x *Topic) { x.Spec.MaxMessageBytes = 1 << 30 }, []string{"spec.maxMessageBytes: is 1073741824; the range is 1 to 16777216"}},
		{"a bad policy", func(x *Topic) { x.Spec.DeletionPolicy = "" }, []string{`spec.deletionPolicy: is ""; supported values: Retain, Delete`}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			topic := NewTopic()
			topic.Name = "orders"
			tc.change(topic)
			expect(t, topic.Validate(), tc.want)
		})
	}
}

func TestPartitionsCannotDecrease(t *testing.T) {
	old, topic := NewTopic(), NewTopic()
	old.Spec.Partitions, topic.Spec.Partitions = 4, 8
	expect(t, topic.ValidateUpdate(old), nil)
	expect(t, old.ValidateUpdate(topic), []string{"spec.partitions: cannot decrease from 8 to 4"})
}
