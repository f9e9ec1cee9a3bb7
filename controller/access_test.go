package controller

import (
	"path/filepath"
	"testing"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

func TestPermissionsApplyOnlyInTheirCluster(t *testing.T) {
	st, err := store.Open(filepath.Join(t.TempDir(), "controller.db"), store.Options{Clock: timesvc.NewSystem(timesvc.Skew{})})
	if err != nil {
		t.Fatal(err)
	}
	defer st.Close()
	c := &Controller{store: st}
	guard := access.New(access.Options{List: &c.permissions.list, Passwords: func(string) string { return "pw" }})
	shop, _ := guard.LogIn("shop", "pw", "")
	add := func(cluster, client string) {
		cl := v1alpha1.NewCluster()
		cl.Name, cl.Spec.Access = cluster, []v1alpha1.AccessRule{{Name: client, Read: []string{"*"}}}
		if _, err := st.Put(cl, false); err != nil {
			t.Fatal(err)
		}
		c.permissions.current.Store(false)
		c.refreshAccess()
	}
	if add("a", "shop"); !shop.MayRead("orders") {
		t.Error("a request has to name the only cluster")
	}
	add("b", "billing")
	if !shop.In("a").MayRead("orders") || shop.In("b").MayRead("orders") || shop.MayRead("orders") {
		t.Error("the permission should apply only to requests for cluster a")
	}
	if !shop.May(access.NeedAny, "") {
		t.Error("the name cannot list the clusters")
	}
}
