package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Real Kafka clients work with a cluster of three nodes. The subtests share that cluster to save
// time.
func TestKafkaClients(t *testing.T) {
	t.Parallel()
	need(t)
	var clients []kafkaClient
	for _, k := range kafkaClients {
		t.Run(k.name+" is installed", func(t *testing.T) {
			k.need(t)
			clients = append(clients, k)
		})
	}
	c := newCluster(t, manifest{})
	c.start()
	t.Run("healthy", func(t *testing.T) {
		subtests := map[string]func(*testing.T){}
		for name, test := range map[string]func(*testing.T, *kafkaCluster){
			"codecs":       testKafkaCodecs,
			"protocols":    testSameMessagesInEveryProtocol,
			"kadm":         testKadm,
			"sarama admin": testSaramaAdmin,
			"transactions": testTransactionsAreRefused,
			"cooperative":  testCooperativeRebalance,
			"static":       testStaticMember,
		} {
			subtests[name] = func(t *testing.T) { test(t, c.forKafka(t, clients)) }
		}
		together(t, subtests)
	})
	t.Run("failover", func(t *testing.T) { testKafkaFailover(t, c.forKafka(t, clients)) })
}

// kafkaCluster is one subtest's handle on the shared cluster. It has its own context and its own
// Kafka connections.
type kafkaCluster struct {
	cluster
	ctx     context.Context
	brokers string
	clients []kafkaClient // the Kafka clients that are installed on this machine
	franz   *kgo.Client
	admin   *kadm.Client
}

func (c *cluster) forKafka(t *testing.T, clients []kafkaClient) *kafkaCluster {
	var brokers []string
	for _, node := range c.names {
		brokers = append(brokers, c.broker(node))
	}
	k := &kafkaCluster{cluster: *c, ctx: limited(t), brokers: strings.Join(brokers, ","), clients: clients}
	k.t = t
	k.franz = k.newFranz()
	k.admin = kadm.NewClient(k.franz)
	return k
}

func (c *kafkaCluster) newFranz(options ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	cl, err := newFranz(c.brokers, options...)
	c.check(err)
	c.t.Cleanup(cl.Close)
	return cl
}

// check ends the test if one of the errors is not nil.
func (c *kafkaCluster) check(errs ...error) {
	c.t.Helper()
	if err := errors.Join(errs...); err != nil {
		c.t.Fatal(err)
	}
}

func (c *kafkaCluster) createTopic(name string, partitions int32) {
	c.t.Helper()
	_, err := c.admin.CreateTopic(c.ctx, partitions, -1, nil, name)
	c.check(err)
}

// read returns the first n records of a topic.
func (c *kafkaCluster) read(topic string, n int) (records []*kgo.Record) {
	c.t.Helper()
	cl := c.newFranz(kgo.ConsumeTopics(topic))
	defer cl.Close()
	for len(records) < n {
		fetches := cl.PollFetches(c.ctx)
		c.check(fetches.Err())
		records = append(records, fetches.Records()...)
	}
	return records
}

// groupState describes a consumer group that is stable, which means that it is not rebalancing.
type groupState struct {
	generation  int32
	coordinator string
	members     []kadm.DescribedGroupMember
}

// stableGroup waits until a consumer group is stable and has the given number of members. Kafka's
// DescribeGroups request does not return the group's generation. To find the generation,
// stableGroup sends heartbeats in the name of a member, trying the generations 0, 1, 2 and so on
// until one is accepted.
func (c *kafkaCluster) stableGroup(name string, members int) (s groupState) {
	c.t.Helper()
	eventually(c.t, 30*time.Second, "group "+name+" is stable", func() error {
		groups, err := c.admin.DescribeGroups(c.ctx, name)
		g := groups[name]
		if err != nil || g.State != "Stable" || len(g.Members) != members {
			return fmt.Errorf("it is %s with %d members: %v", g.State, len(g.Members), errors.Join(err, g.Err))
		}
		s = groupState{coordinator: c.names[g.Coordinator.NodeID-1], members: g.Members}
		for ; ; s.generation++ {
			req := kmsg.HeartbeatRequest{Group: name, MemberID: g.Members[0].MemberID, Generation: s.generation}
			resp, err := req.RequestWith(c.ctx, c.franz)
			if err != nil {
				return err
			}
			if resp.ErrorCode != kerr.IllegalGeneration.Code || s.generation == 100 {
				return kerr.ErrorForCode(resp.ErrorCode)
			}
		}
	})
	return s
}

// compressible is a value that every client compresses.
var compressible = strings.Repeat("z", 1000)

// Every Kafka client writes records with every compression codec, and every client can read all of
// these records.
func testKafkaCodecs(t *testing.T, c *kafkaCluster) {
	c.createTopic("codecs", 1)
	var want []string
	var producers sync.WaitGroup
	for _, k := range c.clients {
		for _, codec := range codecs {
			value := codec + "/" + k.name + "/" + compressible
			want = append(want, value, value)
			producers.Go(func() {
				if err := k.produce(c.ctx, c.brokers, "codecs", codec, strings.NewReader("a:"+value+"\nb:"+value+"\n")); err != nil {
					t.Errorf("%s with %s: %v", k.name, codec, err)
				}
			})
		}
	}
	if producers.Wait(); t.Failed() {
		return
	}
	for _, r := range c.read("codecs", len(want)) {
		if codec := codecs[r.Attrs.CompressionType()]; !strings.HasPrefix(string(r.Value), codec+"/") {
			t.Errorf("%.20s is stored with the codec %s", r.Value, codec)
		}
	}
	slices.Sort(want)
	members := map[string]*groupMember{}
	for _, k := range c.clients {
		members[k.name] = k.join(t, c.brokers, "codecs", "codecs-"+k.name)
	}
	for name, m := range members {
		var got []string
		for _, r := range m.await(t, len(want)) {
			got = append(got, r.value)
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("%s has read %.20q", name, got)
		}
	}
}

// A message looks the same to kcat, wiberctl and an HTTP client, whichever of them published it.
func testSameMessagesInEveryProtocol(t *testing.T, c *kafkaCluster) {
	need(t, "kcat")
	type message struct {
		Offset         int
		Key, ID, Value string
		Headers        struct{ By string }
		Created        int64
	}
	c.createTopic("mixed", 1)
	url := c.url("/topics/mixed/messages")
	var want []message
	add := func(name string) message {
		m := message{Offset: len(want), Key: "key-" + name, ID: "id-" + name, Value: name + compressible}
		m.Headers.By = name
		want = append(want, m)
		return m
	}
	for _, codec := range codecs {
		m := add(codec)
		producer := kcat(c.ctx, c.brokers, "-P", "-t", "mixed", "-K:", "-X", "compression.codec="+codec, "-X", "enable.idempotence=true", "-H", "wiber.id="+m.ID, "-H", "by="+codec)
		c.check(runProducer(producer, strings.NewReader(m.Key+":"+m.Value+"\n")))
	}
	m := add("wiberctl")
	c.run("pub", "mixed", m.Value, "--key", m.Key, "--id", m.ID, "--header", "by=wiberctl")
	m = add("http")
	body := fmt.Sprintf(`{"key":%q,"id":%q,"value":%q,"headers":{"by":"http"},"created":1234}`, m.Key, m.ID, m.Value)
	eventually(t, 30*time.Second, "HTTP accepts the message", func() error {
		resp, err := httpClient.Post(url, "application/vnd.wiber.message+json", strings.NewReader(body))
		if err != nil {
			return err
		}
		if resp.Body.Close(); resp.StatusCode != 200 {
			return errors.New(resp.Status)
		}
		return nil
	})

	out, err := kcat(c.ctx, c.brokers, "-C", "-t", "mixed", "-e", "-f", `%T %o %k %h %s\n`).Output()
	c.check(err)
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	if len(lines) != len(want) {
		t.Fatalf("kcat prints %.80q", lines)
	}
	for i, m := range want {
		timestamp, rest, _ := strings.Cut(lines[i], " ")
		if rest != fmt.Sprintf("%d %s wiber.id=%s,by=%s %s", m.Offset, m.Key, m.ID, m.Headers.By, m.Value) || m.Headers.By == "http" && timestamp != "1234" {
			t.Errorf("kcat prints %.80q", lines[i])
		}
		if m.Headers.By != "wiberctl" { // wiberctl sets no creation time in its message
			_, err := fmt.Sscan(timestamp, &want[i].Created)
			c.check(err)
		}
	}
	var history []message
	for line := range strings.Lines(c.run("history", "mixed", "-o", "json")) {
		var m message
		c.check(json.Unmarshal([]byte(line), &m))
		history = append(history, m)
	}
	var page struct{ Messages []message }
	eventually(t, 30*time.Second, "HTTP returns the messages", func() error { return getJSON(url, &page) })
	for name, got := range map[string][]message{"wiberctl history": history, "HTTP": page.Messages} {
		if !slices.Equal(got, want) {
			t.Errorf("%s:\n got %.20v\nwant %.20v", name, got, want)
		}
	}
}

func testKadm(t *testing.T, c *kafkaCluster) {
	const name = "kadm" // the name of both the topic and the consumer group
	ctx, admin := c.ctx, c.admin
	_, err := admin.CreateTopic(ctx, 1, 3, map[string]*string{"retention.bytes": new("1000000")}, name)
	c.check(err)
	if _, err := admin.CreateTopic(ctx, 1, 3, nil, name); !errors.Is(err, kerr.TopicAlreadyExists) {
		t.Errorf("creating a topic again: %v", err)
	}
	appended, err := admin.CreateTopic(ctx, 1, 3, map[string]*string{"message.timestamp.type": new("LogAppendTime")}, "appended")
	if !errors.Is(err, kerr.InvalidConfig) || !strings.Contains(appended.ErrMessage, "message.timestamp.type=LogAppendTime is not supported") {
		t.Errorf("creating a topic with an unsupported setting: %v: %s", err, appended.ErrMessage)
	}
	grown, err := admin.UpdatePartitions(ctx, 2, name)
	c.check(err, grown.Error())
	altered, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "max.message.bytes", Value: new("5000")}}, name)
	c.check(err)
	c.check(altered[0].Err)
	described, err := admin.DescribeTopicConfigs(ctx, name)
	c.check(err)
	configs := map[string]string{}
	for _, config := range described[0].Configs {
		configs[config.Key] = config.MaybeValue()
	}
	if configs["retention.bytes"] != "1000000" || configs["max.message.bytes"] != "5000" || configs["min.insync.replicas"] != "2" {
		t.Errorf("settings: %v", configs)
	}

	producer := c.newFranz(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for i := range int64(5) {
		c.check(producer.ProduceSync(ctx, &kgo.Record{Topic: name, Partition: 1, Timestamp: time.UnixMilli(1000 * (i + 1))}).FirstErr())
	}
	var two kadm.Offsets
	two.AddOffset(name, 1, 2, -1)
	deleted, err := admin.DeleteRecords(ctx, two)
	c.check(err, deleted.Error())
	for want, list := range map[int64]func() (kadm.ListedOffsets, error){
		2: func() (kadm.ListedOffsets, error) { return admin.ListStartOffsets(ctx, name) },
		3: func() (kadm.ListedOffsets, error) { return admin.ListOffsetsAfterMilli(ctx, 3500, name) },
		5: func() (kadm.ListedOffsets, error) { return admin.ListEndOffsets(ctx, name) },
	} {
		listed, err := list()
		if c.check(err, listed.Error()); listed[name][1].Offset != want {
			t.Errorf("offset %d, want %d", listed[name][1].Offset, want)
		}
	}

	c.check(admin.CommitAllOffsets(ctx, name, two))
	lags, err := admin.Lag(ctx, name)
	if c.check(err, lags.Error()); lags[name].Lag.Total() != 3 {
		t.Errorf("lag: %+v", lags[name])
	}
	eventually(t, 30*time.Second, "the group is listed", func() error {
		if groups, err := admin.ListGroups(ctx); groups[name].State != "Empty" {
			return fmt.Errorf("%v: %v", groups, err)
		}
		return nil
	})
	_, err = admin.DeleteGroup(ctx, name)
	c.check(err)
	_, err = admin.DeleteTopic(ctx, name)
	c.check(err)
	if out := c.run("get", "topics"); strings.Contains(out, name) {
		t.Errorf("the topic was not deleted:\n%s", out)
	}
}

func testSaramaAdmin(t *testing.T, c *kafkaCluster) {
	const name = "sarama-admin" // the name of both the topic and the consumer group
	admin, err := sarama.NewClusterAdmin(strings.Split(c.brokers, ","), saramaConfig())
	c.check(err)
	defer admin.Close()
	eventually(t, 30*time.Second, "all nodes are listed", func() error {
		if brokers, _, err := admin.DescribeCluster(); len(brokers) != 3 {
			return fmt.Errorf("%d brokers: %v", len(brokers), err)
		}
		return nil
	})
	c.check(admin.CreateTopic(name, &sarama.TopicDetail{NumPartitions: 1, ReplicationFactor: 1}, false))
	c.check(admin.CreatePartitions(name, 2, nil, false))
	c.check(admin.AlterConfig(sarama.TopicResource, name, map[string]*string{"retention.ms": new("3600000")}, false))
	all, err := admin.ListTopics()
	c.check(err)
	if got := all[name]; got.NumPartitions != 2 || got.ReplicationFactor != 3 || got.ConfigEntries["retention.ms"] == nil || *got.ConfigEntries["retention.ms"] != "3600000" {
		t.Errorf("the topic is %+v", got)
	}
	c.run("pub", name+"/0", "hello")
	var one kadm.Offsets
	one.AddOffset(name, 0, 1, -1)
	c.check(c.admin.CommitAllOffsets(c.ctx, name, one))
	offsets, err := admin.ListConsumerGroupOffsets(name, nil)
	c.check(err)
	if got := offsets.GetBlock(name, 0); got == nil || got.Offset != 1 {
		t.Errorf("the committed offset is %+v", got)
	}
	groups, err := admin.DescribeConsumerGroups([]string{name})
	if c.check(err); groups[0].State != "Empty" {
		t.Errorf("the group is %+v", groups[0])
	}
	c.check(admin.DeleteRecords(name, map[int32]int64{0: 1}), admin.DeleteConsumerGroup(name), admin.DeleteTopic(name))
}

// A transactional producer gets an error that it does not retry. The error's text says that
// transactions are not supported. The node logs this text, but kcat is the only client that shows
// it.
func testTransactionsAreRefused(t *testing.T, c *kafkaCluster) {
	const want = "transactions are not supported"
	c.createTopic("transactions", 1)
	if err := c.newFranz(kgo.TransactionalID("t")).BeginTransaction(); !errors.Is(err, kerr.TransactionalIDAuthorizationFailed) {
		t.Errorf("franz-go: %v", err)
	}
	config := saramaConfig()
	config.Producer.Transaction.ID = "t"
	config.Metadata.Retry.Max = 3
	config.Producer.Transaction.Retry.Max = 1
	if _, err := sarama.NewAsyncProducer(strings.Split(c.brokers, ","), config); !errors.Is(err, sarama.ErrTransactionalIDAuthorizationFailed) {
		t.Errorf("Sarama: %v", err)
	}
	eventually(t, 10*time.Second, "a node logs the reason", func() error {
		if out := c.run("logs", "--tail", "1000"); !strings.Contains(out, want) {
			return errors.New(out)
		}
		return nil
	})
	need(t, "kcat")
	err := runProducer(kcat(c.ctx, c.brokers, "-P", "-t", "transactions", "-X", "transactional.id=t"), strings.NewReader("hello\n"))
	if !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("kcat: %v", err)
	}
}

// owner is a member of a consumer group. It counts how many partitions have been assigned to it,
// and how many have been revoked.
type owner struct {
	*kgo.Client
	assigned, revoked atomic.Int32
}

// newOwner starts a consumer of a topic. The consumer joins a consumer group that is named after
// the topic.
func (c *kafkaCluster) newOwner(topic string, options ...kgo.Opt) *owner {
	o := new(owner)
	count := func(n *atomic.Int32) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
			n.Add(int32(len(partitions[topic])))
		}
	}
	o.Client = c.newFranz(append(options, kgo.ConsumeTopics(topic), kgo.ConsumerGroup(topic), kgo.HeartbeatInterval(100*time.Millisecond),
		kgo.SessionTimeout(sessionTimeout), kgo.OnPartitionsAssigned(count(&o.assigned)), kgo.OnPartitionsRevoked(count(&o.revoked)))...)
	return o
}

func (o *owner) await(t *testing.T, partitions int32) {
	t.Helper()
	eventually(t, 30*time.Second, "the member has its partitions", func() error {
		if n := o.assigned.Load() - o.revoked.Load(); n != partitions {
			return fmt.Errorf("it has %d instead of %d", n, partitions)
		}
		return nil
	})
}

// When a second member joins a consumer group that uses cooperative rebalancing, the first member
// gives up only the partitions that move to the second.
func testCooperativeRebalance(t *testing.T, c *kafkaCluster) {
	c.createTopic("cooperative", 4)
	first := c.newOwner("cooperative", kgo.Balancers(kgo.CooperativeStickyBalancer()))
	first.await(t, 4)
	second := c.newOwner("cooperative", kgo.Balancers(kgo.CooperativeStickyBalancer()))
	second.await(t, 2)
	second.Close()
	first.await(t, 4)
	if n := first.revoked.Load(); n != 2 {
		t.Errorf("the first member gave up %d partitions, want 2", n)
	}
}

// A static member of a consumer group is one with a fixed instance id. When it restarts, it gets
// its partitions back without a rebalance.
func testStaticMember(t *testing.T, c *kafkaCluster) {
	c.createTopic("static", 4)
	start := func(id string) *owner {
		return c.newOwner("static", kgo.InstanceID(id), kgo.Balancers(kgo.RangeBalancer()))
	}
	start("a").await(t, 4)
	b := start("b")
	b.await(t, 2)
	before := c.stableGroup("static", 2)
	b.Close()
	start("b").await(t, 2)
	if after := c.stableGroup("static", 2); after.generation != before.generation {
		t.Errorf("the generation changed from %d to %d", before.generation, after.generation)
	}
}

// A node accepts Kafka clients on the kafkaPort from its manifest, and tells them to use the
// address in kafkaAdvertise for further connections.
func TestKafkaPortAndAdvertisedAddress(t *testing.T) {
	t.Parallel()
	need(t, "kcat")
	c := newCluster(t, manifest{nodes: 1})
	address := c.broker("n1")
	advertised, forwarded := forwardPort(t, address)
	c.nodeFields = fmt.Sprintf(", kafkaAdvertise: %q", advertised)
	c.declare("n1")
	c.start()
	if out := c.run("status"); !strings.Contains(out, "Kafka bootstrap servers: "+advertised+"\n") {
		t.Errorf("status prints\n%s", out)
	}
	if err := kcatProduce(limited(t), address, "greetings", "none", strings.NewReader("key:hello\n")); err != nil {
		t.Fatal(err)
	}
	if out := c.run("history", "greetings"); !strings.HasSuffix(out, "| hello\n") || forwarded.Load() == 0 {
		t.Errorf("%d connections to the advertised address, and history prints %q", forwarded.Load(), out)
	}
}

// forwardPort listens on a free port, and forwards its connections to an address.
func forwardPort(t *testing.T, to string) (address string, connections *atomic.Int32) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	connections = new(atomic.Int32)
	pipe := func(dst, src net.Conn) {
		io.Copy(dst, src)
		dst.Close()
	}
	go func() {
		for {
			in, err := ln.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", to)
			if err != nil {
				in.Close()
				continue
			}
			connections.Add(1)
			go pipe(in, out)
			go pipe(out, in)
		}
	}()
	return ln.Addr().String(), connections
}
