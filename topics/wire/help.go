package wire

// usage is the reply to HELP.
var usage = [...]struct {
	verb  Verb
	lines []string
}{
	{Ping, []string{"PING [text]: returns PONG [text]"}},
	{Pub, []string{"PUB <topic> <the rest of the line>: publishes the rest of the line"}},
	{Pubn, []string{
		"PUBN <topic> <nbytes> [key=...] [id=...] [p=<producer> seq=<n> [epoch=<n>]] [lam=<n>] [anyheaders] [hdr.<name>=...] [created=<ms>] [null=1] [timeout=10s] [noack] [tag=...] [uid=...] [partitions=<n>] [restore=<offset>,<ts>,<eps>,<lam> [gap=<n>] [batch]]",
		"  the next nbytes bytes are the payload, followed by LF",
		"  uid=<n> publishes only to the topic with that uid (0: any), and +ACK has uid=; partitions=<n> is the number of partitions from which you chose one by key or id",
		"  restore= stores a message of a backup with its old offset and stamp, in a topic that is being restored; with batch, the payload is a Kafka record batch",
		"  gap= is the number of offsets before it that compaction has removed; with batch and an empty payload, only the gap is restored",
	}},
	{Producer, []string{
		"PRODUCER <topic>[/<partition>] <name> [uid=<n>] [timeout=10s]: begins an epoch of a producer, and returns it with the next seq",
		"  messages of its older epochs are refused from then on; epoch=0 needs no PRODUCER and is for a name that is used only once",
	}},
	{Sub, []string{
		"SUB <topic|pattern>[,...] [<sid>] [from=...[,...]] [uid=...[,...]] [order=offset|time] [maxdelay=200ms] [limit=n] [maxvalue=n]: sends messages as MSG lines",
		"  uid=<n> applies from= only to the topic with that uid (0: any): a new topic of that name is read from its beginning; MSG lines have uid=",
		"  order=time sorts all messages by ts; a message waits at most maxdelay for older ones, and one that arrives too late has late=1",
	}},
	{Unsub, []string{"UNSUB <sid>: ends a subscription"}},
	{History, []string{
		"HISTORY <topic> [from=...] [until=...] [last=n] [limit=n] [maxbytes=n] [maxvalue=n] [reverse] [batches] [read=linearizable|session|local]",
		"  from and until: earliest, latest, an offset, a time (RFC 3339), a duration back (-10m), or the next= of an earlier reply",
		"  maxbytes limits the bytes of all messages, but at least one is sent; maxvalue truncates longer payloads, which then have size=",
		"  batches sends the Kafka record batches of one partition as they are stored, each as a MSG with records=",
	}},
	{Topics, []string{"TOPICS [<topic|pattern>[,...]]: lists topics, one line per partition"}},
	{Info, []string{"INFO: lists nodes"}},
	{Nodes, []string{"NODES: returns the addresses of the nodes, and again whenever they change"}},
	{Time, []string{"TIME: lists the nodes' clocks, compared with the cluster's time"}},
	{Auth, []string{"AUTH <name> <password>: required if the greeting has auth=required; \"wiberctl password NAME\" prints the password"}},
	{Help, []string{"HELP [verb]"}},
	{Quit, []string{"QUIT: closes the connection"}},
}

// AppendHelp appends the reply to HELP for one verb, or for all if verb is "".
func AppendHelp(dst []byte, verb string) ([]byte, *Error) {
	known := verb == ""
	out := dst
	for _, u := range usage {
		if verb != "" && verb != u.verb.String() {
			continue
		}
		known = true
		for _, line := range u.lines {
			out = append(append(append(out, "HELP "...), line...), '\n')
		}
	}
	if !known {
		return dst, Errorf(UnknownVerb, "%s: HELP lists the verbs", quote(verb))
	}
	return append(out, "+END\n"...), nil
}
