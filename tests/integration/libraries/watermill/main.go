// Usage: writer URL N...  Publishes an event to the topic orders for each N.
package main

import (
	"context"
	"database/sql"
	"os"
	"strconv"

	wsql "github.com/ThreeDotsLabs/watermill-sql/v4/pkg/sql"
	"github.com/ThreeDotsLabs/watermill/components/cqrs"
	_ "github.com/lib/pq"
)

type OrderPlaced struct {
	N int `json:"n"`
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	db := wsql.BeginnerFromStdSQL(must(sql.Open("postgres", os.Args[1]+"?sslmode=disable")))
	schema := wsql.DefaultPostgreSQLSchema{}
	publisher := must(wsql.NewPublisher(db, wsql.PublisherConfig{
		SchemaAdapter: schema, AutoInitializeSchema: true,
	}, nil))
	// A subscriber creates its table of offsets, which has the same prefix.
	subscriber := must(wsql.NewSubscriber(db, wsql.SubscriberConfig{
		SchemaAdapter: schema, OffsetsAdapter: wsql.DefaultPostgreSQLOffsetsAdapter{},
	}, nil))
	check(subscriber.SubscribeInitialize("orders"))
	bus := must(cqrs.NewEventBusWithConfig(publisher, cqrs.EventBusConfig{
		GeneratePublishTopic: func(cqrs.GenerateEventPublishTopicParams) (string, error) {
			return "orders", nil
		},
		OnPublish: func(event cqrs.OnEventSendParams) error {
			event.Message.Metadata.Set("order", "order-1")
			return nil
		},
		Marshaler: cqrs.JSONMarshaler{GenerateName: cqrs.StructName},
	}))
	for _, n := range os.Args[2:] {
		check(bus.Publish(context.Background(), OrderPlaced{must(strconv.Atoi(n))}))
	}
}
