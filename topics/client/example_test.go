package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// This example shows how to handle a message that was not acknowledged.
func ExamplePublishError() {
	c, err := client.New(client.Options{Nodes: []string{"127.0.0.1:9101", "127.0.0.1:9102", "127.0.0.1:9103"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	receipt, err := c.Publish(context.Background(), client.Message{Topic: "orders", Value: []byte("two coffees")})
	var failed *client.PublishError
	switch {
	case err == nil:
		fmt.Println("stored at offset", receipt.Offset)
	case errors.As(err, &failed) && failed.Class == wire.NotWritten:
		fmt.Println("not stored, it may be published again:", err)
	default:
		fmt.Println("perhaps stored; with an ID it could be published again:", err)
	}
}

// Publish many messages in order without waiting for each.
func ExampleProducer() {
	c, err := client.New(client.Options{Nodes: []string{"127.0.0.1:9101", "127.0.0.1:9102", "127.0.0.1:9103"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	p, err := c.Producer(client.ProducerOptions{})
	if err != nil {
		log.Fatal(err)
	}
	defer p.Close()
	ctx := context.Background()
	for i := range 1000 {
		if err := p.Send(ctx, client.Message{Topic: "numbers", Value: fmt.Append(nil, i)}, nil); err != nil {
			log.Fatal(err) // an earlier message has failed
		}
	}
	if err := p.Flush(ctx); err != nil {
		log.Fatal(err)
	}
}
