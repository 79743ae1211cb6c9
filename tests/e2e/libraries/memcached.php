<?php
// Usage: memcached.php PORT [USER PASSWORD]
// This program tests the session handler and the class of php-memcached. With a user, it logs in with SASL.
function same($got, $expected) {
    if ($got !== $expected) throw new Exception(var_export($got, true) . ' is not ' . var_export($expected, true));
}

function connect($is_binary, $login) {
    $m = new Memcached();
    $m->setOptions([Memcached::OPT_BINARY_PROTOCOL => $is_binary, Memcached::OPT_TCP_NODELAY => true,
                    Memcached::OPT_POLL_TIMEOUT => 60000, Memcached::OPT_CONNECT_TIMEOUT => 60000]);
    if ($login) $m->setSaslAuthData(...$login);
    $m->addServer('127.0.0.1', (int)$GLOBALS['argv'][1]);
    return $m;
}

function test_class($m) {
    $values = ['string' => "a\0\r\nb", 'empty' => '', 'int' => -7, 'float' => 1.5, 'true' => true, 'null' => null,
               'array' => ['a' => [1, 2]], 'compressed' => str_repeat('ab', 9000), 'large' => random_bytes(500000)];
    same([$m->flush(), $m->setMulti($values, 1000)], [true, true]);
    same($m->getMulti([...array_keys($values), 'absent']), $values);
    same([$m->get('absent'), $m->getResultCode()], [false, Memcached::RES_NOTFOUND]);
    same([$m->add('int', 1), $m->add('new', 1), $m->replace('absent', 1), $m->replace('new', 5)],
         [false, true, false, true]);
    same([$m->increment('new', 10), $m->decrement('new', 100), $m->increment('absent')], [15, 0, false]);

    $cas = $m->get('int', null, Memcached::GET_EXTENDED)['cas'];
    same([$m->cas($cas, 'int', 8), $m->cas($cas, 'int', 9), $m->getResultCode(), $m->get('int')],
         [true, false, Memcached::RES_DATA_EXISTS, 8]);

    $m->setOption(Memcached::OPT_COMPRESSION, false);
    same([$m->append('empty', 'b'), $m->prepend('empty', 'a'), $m->get('empty')], [true, true, 'ab']);
    same([$m->set('new', random_bytes(2 << 20)), $m->getResultCode()], [false, Memcached::RES_E2BIG]);
}

function test_class_metadata($m) {
    same([$m->touch('int', 100), $m->touch('absent', 100)], [true, false]);
    same([$m->touch('int', time() - 1000), $m->get('int')], [true, false]);
    same([$m->delete('true'), $m->delete('true')], [true, false]);
    same((bool)preg_match('/^1\.\d+\.\d+$/', current($m->getVersion())), true);
    same(current($m->getStats())['pid'] > 0, true);
}

// The handler keeps its defaults, which are the binary protocol and locking.
function test_sessions($m, $login) {
    $settings = ['session.save_handler' => 'memcached', 'session.save_path' => "127.0.0.1:{$GLOBALS['argv'][1]}",
                 'session.use_cookies' => '0', 'session.cache_limiter' => '', 'memcached.sess_lock_retries' => '1'];
    if ($login) $settings += ['memcached.sess_sasl_username' => $login[0], 'memcached.sess_sasl_password' => $login[1]];
    foreach ($settings as $name => $value) same(ini_set($name, $value) !== false, true);
    $id = bin2hex(random_bytes(12));
    [$key, $lock] = ["memc.sess.key.$id", "memc.sess.key.lock.$id"];
    for ($visit = 0; $visit < 3; $visit++) {
        session_id($id);
        same([session_start(), $_SESSION['visits'] ?? 0, $m->add($lock, 1)], [true, $visit, false]);
        $_SESSION['visits'] = $visit + 1;
        same([session_write_close(), $m->get($key), $m->get($lock)], [true, 'visits|i:' . ($visit + 1) . ';', false]);
        $_SESSION = [];
    }
    same([session_start(), session_write_close(), $m->get($key)], [true, true, 'visits|i:3;']); // This only touches.
    same([$m->add($lock, 1), @session_start(), $m->delete($lock)], [true, false, true]);
    session_id($id);
    same([session_start(), session_regenerate_id(true), $m->get($key)], [true, true, false]);
    $key = 'memc.sess.key.' . session_id();
    same([session_write_close(), $m->get($key)], [true, 'visits|i:3;']);
    same([session_start(), session_destroy(), $m->get($key)], [true, true, false]);
}

$login = array_slice($argv, 2);
foreach ($login ? [true] : [false, true] as $is_binary) {
    test_class(connect($is_binary, $login));
    test_class_metadata(connect($is_binary, $login));
}
$m = connect(true, $login);
same([$m->increment('counter', 1, 40, 100), $m->increment('counter', 2, 40, 100)], [40, 42]);
test_sessions($m, $login);
if ($login) {
    same(connect(true, [$login[0], 'wrong'])->get('counter'), false);
    same(connect(true, [])->get('counter'), false);
}
echo "done\n";
