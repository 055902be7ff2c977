production:
  url: <%= ENV["DATABASE_URL"] %>
  <%= "advisory_locks: false" if ENV["APP_REMEDY"] %>
