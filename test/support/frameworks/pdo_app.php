<?php
// A client with PDO. client.ts describes the requests.
$url = parse_url(getenv('DATABASE_URL'));
$database = substr($url['path'], 1);
$pdo = new PDO("pgsql:host={$url['host']};port={$url['port']};dbname=$database", $url['user'], $url['pass'] ?? null);

// PDO closes the prepared statement when the caller drops it, which is before the commit.
function run(PDO $pdo, string $sql, array $values, array $options = []): PDOStatement
{
    $statement = $pdo->prepare($sql, $options);
    $statement->execute($values);
    return $statement;
}

function add(PDO $pdo, string $title): int
{
    if (getenv('APP_REMEDY') !== false) {
        return run($pdo, 'insert into posts (title) values (?) returning id', [$title])->fetchColumn();
    }
    run($pdo, 'insert into posts (title) values (?)', [$title]);
    return (int) $pdo->lastInsertId();
}

function titles(PDO $pdo, array $options = []): array
{
    $statement = run($pdo, 'select * from posts where id > ? order by id', [0], $options);
    return array_column(iterator_to_array($statement), 'title');
}

while (($line = fgets(STDIN)) !== false) {
    [$mode, $action, $argument] = explode(' ', rtrim($line, "\n"), 3);
    try {
        if ($mode !== 'alone') $pdo->beginTransaction();
        $answer = ['result' => match ($action) {
            'version' => 'PHP ' . PHP_VERSION . ', libpq ' . (int) $pdo->getAttribute(PDO::ATTR_CLIENT_VERSION),
            'execute' => $pdo->exec($argument),
            'add' => add($pdo, $argument),
            'find' => run($pdo, 'select * from posts where id = ?', [$argument])->fetch()['title'],
            'list', 'stream' => titles($pdo),
            'scroll' => titles($pdo, [PDO::ATTR_CURSOR => PDO::CURSOR_SCROLL]),
        }];
        if ($mode === 'commit') $pdo->commit();
    } catch (PDOException $error) {
        $answer = ['error' => $error->getMessage()];
    }
    if ($pdo->inTransaction()) $pdo->rollBack();
    echo json_encode($answer), "\n";
}
