// types.go PORT - every type through go-redis 5, which is Debian's; it has no methods for streams.
package main

import (
	"fmt"
	"os"
	"time"

	"gopkg.in/redis.v5"
)

// same is given what a command returns, then what that should print as.
func same(said interface{}, err error) func(string) {
	return func(wanted string) {
		if err != nil || fmt.Sprint(said) != wanted {
			panic(fmt.Sprint(said, " is not ", wanted, ": ", err))
		}
	}
}

func main() {
	r := redis.NewClient(&redis.Options{Addr: "127.0.0.1:" + os.Args[1], ReadTimeout: time.Minute})
	do := func(words ...interface{}) (interface{}, error) {
		command := redis.NewCmd(words...)
		r.Process(command)
		return command.Result()
	}
	same(r.Set("string", "v", time.Minute).Result())("OK")
	same(r.Get("string").Result())("v")
	same(r.SetBit("bits", 9, 1).Result())("0")
	same(r.BitCount("bits", nil).Result())("1")
	same(r.HIncrByFloat("hash", "a", 1.5).Result())("1.5")
	same(r.HGetAll("hash").Result())("map[a:1.5]")
	same(r.RPush("list", "a", "b", "c").Result())("3")
	same(r.BLPop(time.Second, "list").Result())("[list a]")
	same(r.SAdd("set", "a", "b").Result())("2")
	same(r.SIsMember("set", "b").Result())("true")
	same(r.ZAdd("zset", redis.Z{Score: 2.5, Member: "a"}, redis.Z{Score: 2, Member: "b"}).Result())("2")
	same(r.ZRangeWithScores("zset", 0, -1).Result())("[{2 b} {2.5 a}]")
	same(r.GeoAdd("geo", &redis.GeoLocation{Name: "p", Longitude: 13.361389, Latitude: 38.115556},
		&redis.GeoLocation{Name: "c", Longitude: 15.087269, Latitude: 37.502669}).Result())("2")
	same(r.GeoDist("geo", "p", "c", "km").Result())("166.2742")
	same(r.PFAdd("hll", "a", "b", "a").Result())("1")
	same(r.PFCount("hll").Result())("2")
	same(do("xadd", "stream", "1-1", "f", "v"))("1-1")
	same(do("xgroup", "create", "stream", "g", "0"))("OK")
	same(do("xreadgroup", "group", "g", "anna", "streams", "stream", ">"))("[[stream [[1-1 [f v]]]]]")
	same(redis.NewScript("return redis.call('llen', KEYS[1])").Run(r, []string{"list"}).Result())("2")
	fmt.Println("done")
}
