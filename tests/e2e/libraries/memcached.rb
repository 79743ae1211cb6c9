# Usage: memcached.rb PORT [USER PASSWORD]
# This program tests Dalli with each protocol that its version has. With a user, it logs in with SASL.
require "dalli"

Dalli.logger.level = Logger::FATAL

def same(got, expected)
  raise "#{got.inspect[0, 300]} is not #{expected.inspect[0, 300]}" unless got == expected
end

def connect(**options)
  Dalli::Client.new("127.0.0.1:#{ARGV[0]}", socket_timeout: 60, **options)
end

# The meta protocol of Dalli 3.2 cannot read a value that contains a line break.
def test_values(client)
  values = { "string" => "a\0b", "hash" => { a: [1, 2.5] }, "compressed" => "ab" * 9000, "schlüssel 1" => 1,
             "large" => Random.bytes(500_000).delete("\n"), "k" * 300 => :long }
  same client.flush, [true]
  values.each { |key, value| same !client.set(key, value, 1000), false }
  values.each { |key, value| same client.get(key), value }
  same client.get_multi("absent", "string", "hash", "large"), values.slice("string", "hash", "large")
  same [client.add("string", 1), !client.replace("string", 1)], [false, false]
  client.replace("absent", 1) # The result of a miss depends on the version of Dalli.
  same [client.fetch("computed") { 1 }, client.fetch("computed") { 2 }], [1, 1]
  same [client.delete("computed"), !client.delete("computed"), client.get("computed")], [true, true, nil]
  same [client.touch("hash", 100), client.touch("absent", 100), client.gat("string", 100)], [true, nil, 1]
  client.set("raw", "b", 0, raw: true)
  same [client.append("raw", "c"), client.prepend("raw", "a"), client.get("raw", raw: true)], [true, true, "abc"]
end

def test_counters(client)
  same [client.incr("n"), client.incr("n", 1, 100, 40), client.incr("n", 2), client.decr("n", 99)], [nil, 40, 42, 0]
  client.set("cas", 1)
  value, cas = client.get_cas("cas")
  newer = client.set_cas("cas", value + 1, cas)
  same client.set_cas("cas", 9, cas), false
  client.delete_cas("cas", cas)
  same client.get_cas("cas"), [2, newer]
  same [!client.cas("cas") { |old| old + 1 }, client.get_multi_cas("cas")["cas"][0]], [false, 3]
  keys = (1..200).map { |i| "quiet#{i}" }
  client.multi do
    keys.each { |key| client.set(key, key) }
    client.delete(keys.first)
  end
  same client.get_multi(keys), keys.drop(1).to_h { |key| [key, key] }
  same [client.version.values[0][/\A1\./], client.stats.values[0].key?("pid")], ["1.", true]
end

version = Gem::Version.new(Dalli::VERSION)
ways = [ARGV[1] ? { username: ARGV[1], password: ARGV[2] } : {}]
ways << { protocol: :meta } if !ARGV[1] && version >= Gem::Version.new("3.2") && version < Gem::Version.new("5")
ways.each do |options|
  test_values(connect(**options))
  test_counters(connect(**options))
end
if ARGV[1]
  same (connect(username: ARGV[1], password: "wrong").get("cas") rescue $!.is_a?(Dalli::DalliError)), true
end
puts "done"
