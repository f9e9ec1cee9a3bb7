package member

import "testing"

func TestPlacesForEachPort(t *testing.T) {
	for _, c := range []struct{ files, clients, web, kafka int }{
		{1 << 20, 5000, 2048, 2048}, {8841, 5000, 2048, 1409}, {4096, 1857, 1237, 618}, {1024, 321, 213, 106}, {256, 65, 42, 21}, {64, 17, 10, 5},
	} {
		if clients, web, kafka := places(c.files, 5000); clients != c.clients || web != c.web || kafka != c.kafka {
			t.Errorf("%d files: %d clients, %d of HTTP and %d of Kafka, want %+v", c.files, clients, web, kafka, c)
		}
	}
}
