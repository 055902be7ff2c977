// A client with JDBC. client.ts describes the requests.
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.URI;
import java.sql.*;
import java.util.ArrayList;

public class JdbcClient {
  static Connection connection;

  static String quoted(String text) {
    return '"' + text.replace("\\", "\\\\").replace("\"", "\\\"").replace("\n", "\\n") + '"';
  }

  static ArrayList<String> titles(String sql, long id, int fetchSize) throws SQLException {
    try (var statement = connection.prepareStatement(sql)) {
      statement.setLong(1, id);
      statement.setFetchSize(fetchSize);
      var titles = new ArrayList<String>();
      for (var rows = statement.executeQuery(); rows.next(); ) titles.add(quoted(rows.getString("title")));
      return titles;
    }
  }

  static long add(String title) throws SQLException {
    var sql = "insert into posts (title) values (?)";
    try (var statement = connection.prepareStatement(sql, Statement.RETURN_GENERATED_KEYS)) {
      statement.setString(1, title);
      statement.executeUpdate();
      var keys = statement.getGeneratedKeys();
      keys.next();
      return keys.getLong("id");
    }
  }

  static boolean execute(String sql) throws SQLException {
    try (var statement = connection.createStatement()) {
      return statement.execute(sql);
    }
  }

  /** The result prints as JSON. */
  static Object act(String action, String argument) throws SQLException {
    var all = "select * from posts where id > ? order by id";
    return switch (action) {
      case "version" -> quoted("pgJDBC " + connection.getMetaData().getDriverVersion());
      case "execute" -> execute(argument);
      case "add" -> add(argument);
      case "find" -> titles("select * from posts where id = ?", Long.parseLong(argument), 0).get(0);
      case "list" -> titles(all, 0, 0);
      case "stream" -> titles(all, 0, 5);
      default -> throw new IllegalArgumentException(action);
    };
  }

  public static void main(String[] arguments) throws Exception {
    var uri = new URI(System.getenv("DATABASE_URL"));
    var login = uri.getUserInfo().split(":");
    var url = "jdbc:postgresql://" + uri.getHost() + ":" + uri.getPort() + uri.getPath();
    connection = DriverManager.getConnection(url, login[0], login.length > 1 ? login[1] : null);
    var input = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = input.readLine()) != null; ) {
      var words = line.split(" ", 3);
      connection.setAutoCommit(words[0].equals("alone"));
      String answer;
      try {
        answer = "{\"result\":" + act(words[1], words[2]) + "}";
        if (words[0].equals("commit")) connection.commit();
      } catch (SQLException error) {
        answer = "{\"error\":" + quoted(error.getMessage()) + "}";
      }
      if (!connection.getAutoCommit()) connection.rollback();
      System.out.println(answer);
    }
  }
}
