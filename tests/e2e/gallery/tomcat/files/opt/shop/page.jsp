<%@ page session="false" %><%= System.getenv("VERSION") %>
