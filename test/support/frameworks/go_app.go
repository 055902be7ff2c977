// A client with Go's database/sql. Its argument is the driver: pgx, or postgres for lib/pq.
// client.ts describes the requests.
package main

import (
	"bufio"
	"database/sql"
	"encoding/json"
	"log"
	"os"
	"runtime"
	"strings"

	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/lib/pq"
)

type session interface {
	Exec(query string, args ...any) (sql.Result, error)
	Query(query string, args ...any) (*sql.Rows, error)
	QueryRow(query string, args ...any) *sql.Row
}

// titles reads rows one by one, with as many columns as the table has now.
func titles(db session, query string, id string) ([]string, error) {
	rows, err := db.Query(query, id)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	columns, _ := rows.Columns()
	titles := []string{}
	for rows.Next() {
		var title string
		if err := rows.Scan([]any{new(any), &title, new(any)}[:len(columns)]...); err != nil {
			return nil, err
		}
		titles = append(titles, title)
	}
	return titles, rows.Err()
}

func act(db session, action, argument string) (any, error) {
	switch action {
	case "version":
		return runtime.Version(), nil
	case "execute":
		_, err := db.Exec(argument)
		return nil, err
	case "add":
		var id int64
		err := db.QueryRow("insert into posts (title) values ($1) returning id", argument).Scan(&id)
		return id, err
	case "find":
		found, err := titles(db, "select * from posts where id = $1", argument)
		return strings.Join(found, ","), err
	default:
		return titles(db, "select * from posts where id > $1 order by id", "0")
	}
}

func answer(db *sql.DB, mode, action, argument string) (any, error) {
	if mode == "alone" {
		return act(db, action, argument)
	}
	tx, err := db.Begin()
	if err != nil {
		return nil, err
	}
	defer tx.Rollback()
	result, err := act(tx, action, argument)
	if err == nil && mode == "commit" {
		err = tx.Commit()
	}
	return result, err
}

// Requests come one at a time, so database/sql opens one connection.
func main() {
	db, err := sql.Open(os.Args[1], os.Getenv("DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	output := json.NewEncoder(os.Stdout)
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words := strings.SplitN(input.Text(), " ", 3)
		if result, err := answer(db, words[0], words[1], words[2]); err != nil {
			output.Encode(map[string]any{"error": err.Error()})
		} else {
			output.Encode(map[string]any{"result": result})
		}
	}
}
