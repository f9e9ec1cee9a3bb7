package controller

import "context"

func (f *fakeNodes) Alive(_ context.Context, addr string) error {
	_, _, err := f.node(addr)
	return err
}

func (s *site) Alive(ctx context.Context, addr string) error {
	w, err := s.listener(addr)
	if err != nil {
		return err
	}
	return w.nodes.Alive(ctx, addr)
}
