# A client with Active Record. ../client.ts describes the requests.
require_relative "config/environment"

class Post < ActiveRecord::Base; end

def act(action, argument)
  case action
  when "version" then "Rails #{Rails.version}, pg #{PG::VERSION}"
  when "execute" then Post.connection.execute(argument).cmd_status
  when "add" then Post.create!(title: argument).id
  when "find" then Post.find(argument).title
  when "list" then Post.order(:id).map(&:title)
  when "stream" then Post.find_each(batch_size: 5).map(&:title)
  end
end

def answer(mode, action, argument)
  return act(action, argument) if mode == "alone"
  return Rails.application.executor.wrap { act(action, argument) } if mode == "request"

  result = nil
  Post.transaction do
    result = act(action, argument)
    raise ActiveRecord::Rollback if mode == "rollback"
  end
  result
end

$stdout.sync = true
$stdin.each_line(chomp: true) do |line|
  puts({ result: answer(*line.split(/ /, 3)) }.to_json)
rescue ActiveRecord::ActiveRecordError => error
  puts({ error: error.message }.to_json)
end
