package kafka

import (
	"github.com/wiber/wiber/topics"
)

// levelOf returns the cluster's feature level, or 1 if the backend has no levels.
func levelOf(backend any) topics.Level {
	if b, ok := backend.(interface{ Level() topics.Level }); ok {
		return b.Level()
	}
	return 1
}
