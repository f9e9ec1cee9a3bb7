package controller

import (
	"context"

	"github.com/wiber/wiber/topics/nodestatus"
)

func (*fakeNodes) Elections(context.Context, string) (nodestatus.Elections, error) {
	return nodestatus.Elections{}, nil
}

func (*site) Elections(context.Context, string) (nodestatus.Elections, error) {
	return nodestatus.Elections{}, nil
}
